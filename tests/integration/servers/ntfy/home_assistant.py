"""Makes the calls of Home Assistant's ntfy integration. The arguments are a URL, and perhaps a user and a password."""

import asyncio
import sys
from contextlib import suppress

from aiohttp import ClientSession
from aiontfy import Message, Ntfy
from aiontfy.exceptions import NtfyNotFoundPageError, NtfyUnauthorizedAuthenticationError


async def configure(ntfy):
    """The config flow keeps only a token."""
    account = await ntfy.account()
    return None if account.username == "*" else (await ntfy.generate_token("Home Assistant")).token


async def notify(ntfy):
    """The entry reads the account and the version. Its notify entity publishes, and its event entity subscribes."""
    print((await ntfy.account()).username)
    with suppress(NtfyNotFoundPageError):
        await ntfy.version()
    received = asyncio.Queue()
    subscription = asyncio.create_task(ntfy.subscribe(["alerts"], received.put_nowait))
    subscription.add_done_callback(received.put_nowait)
    assert (await received.get()).event == "open"
    await ntfy.publish(Message(topic="alerts", title="Door", message="open"))
    notification = await received.get()
    print(notification.title, notification.message)
    subscription.cancel()


async def main(url, *login):
    async with ClientSession() as session:
        try:
            token = await configure(Ntfy(url, session, *login))
        except NtfyUnauthorizedAuthenticationError:
            print("invalid_auth")
            return
        await notify(Ntfy(url, session, token=token))


asyncio.run(main(*sys.argv[1:]))
