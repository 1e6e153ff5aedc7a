"""The HTTP client and the rule for retries that the three programs share."""

import os

import httpx
import tenacity

# The timeout detects a dead connection: a stream has a heartbeat every 15 seconds, and a worker waits for 30.
# If the hub has tokens, add headers={"Authorization": f"Bearer {token}"}.
client = httpx.Client(base_url=os.environ.get("HUB_URL", "http://127.0.0.1:8080"), timeout=40)


def is_temporary(error):
    """Whether the connection was lost, or the hub is busy or unavailable. Other errors would only repeat."""
    if isinstance(error, httpx.HTTPStatusError):
        return error.response.status_code in (429, 502, 503, 504)
    return isinstance(error, httpx.TransportError)


def retry(**options):
    return tenacity.retry(
        retry=tenacity.retry_if_exception(is_temporary),
        wait=tenacity.wait_random_exponential(multiplier=0.1, max=5),
        reraise=True,
        **options,
    )
