"""A stream of honker: honker_streams.py publish|replay|follow|ping FILE COUNT. Prints events a second, or times."""
import asyncio
import subprocess
import sys
import time

import honker

action, path, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
database = honker.open(path)
stream = database.stream("color")


async def read(receive):
    left = count
    async for event in stream.subscribe(from_offset=0):
        receive(event.payload)
        left -= 1
        if left == 0:
            return


began = time.perf_counter()
if action == "publish":
    for _ in range(count // 100):
        with database.transaction() as transaction:
            for _ in range(100):
                stream.publish("x" * 100, tx=transaction)
    print(count / (time.perf_counter() - began))
elif action == "replay":
    asyncio.run(read(len))
    print(count / (time.perf_counter() - began))
elif action == "follow":
    print("ready", flush=True)
    asyncio.run(read(lambda payload: print(payload, flush=True)))
elif action == "ping":
    # As for Ollie, the time ends when the publisher has read the line that a subscriber prints.
    follower = subprocess.Popen([sys.executable, __file__, "follow", path, str(count)], stdout=subprocess.PIPE)
    follower.stdout.readline()
    for _ in range(count):
        time.sleep(0.005)
        began = time.perf_counter()
        stream.publish("x" * 100)
        follower.stdout.readline()
        print((time.perf_counter() - began) * 1000)
