"""Handles each job of `ollie work --persistent --batch N` in a task of its own."""

import asyncio
import json
import sys


async def nap(seconds):
    await asyncio.sleep(seconds)
    return f"slept for {seconds} s"


async def handle(job):
    try:
        answer = {"ack": job["id"], "result": await nap(job["payload"])}
    except Exception as error:
        answer = {"retry": job["id"], "reason": repr(error)}
    print(json.dumps(answer), flush=True)


async def main():
    # The default limit of a line is 64 KiB. A payload has up to 10 MiB, and more as JSON.
    lines = asyncio.StreamReader(limit=128 << 20)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with asyncio.TaskGroup() as tasks:
        async for line in lines:
            tasks.create_task(handle(json.loads(line)))


asyncio.run(main())
