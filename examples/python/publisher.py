"""Publishes orders, singly and as a batch, and stores each once however often it retries."""

import json
from uuid import uuid4

from tenacity import stop_after_delay

from hub import client, retry


# If a connection breaks, the event may or may not be stored. A retry has the same Idempotency-Key, so the bus keeps one
# copy. The bus remembers a key for two minutes, so the retries stop sooner.
@retry(stop=stop_after_delay(60))
def post(path, **request):
    return client.post(path, **request).raise_for_status()


def publish(topic, payload):
    headers = {"Idempotency-Key": str(uuid4())}
    return post(f"/pub/{topic}", json=payload, headers=headers).json()["id"]


def publish_many(topic, payloads):
    """Publishes up to 10,000 events, which share their writes to the disk."""
    headers = {"Idempotency-Key": str(uuid4()), "Content-Type": "application/x-ndjson"}
    lines = [json.dumps({"topic": topic, "payload": payload}) for payload in payloads]
    response = post("/pub", content="\n".join(lines), headers=headers)
    return [json.loads(line)["id"] for line in response.iter_lines()]


if __name__ == "__main__":
    publish("order.new", {"item": "tea"})
    publish_many("order.new", [{"item": "milk"}, {"item": "sugar"}])
