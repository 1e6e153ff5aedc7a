"""Uses a hub through the generated client. The arguments are the hub's URL and a token."""

import sys
from io import BytesIO
from unittest import TestCase

from ollie_hub_client import AuthenticatedClient
from ollie_hub_client.api.events import get_history, get_last_event, publish, publish_events, subscribe
from ollie_hub_client.api.groups import get_job, list_groups, retry_jobs
from ollie_hub_client.api.workers import acknowledge_job, fail_job, log_job_output, retry_job, take_job
from ollie_hub_client.models import CloudEvent
from ollie_hub_client.types import File

client = AuthenticatedClient(base_url=sys.argv[1], token=sys.argv[2], raise_on_unexpected_status=True)
check = TestCase()


def to_file(text):
    return File(BytesIO(text.encode()))


receipt = publish.sync("order.new", client=client, body={"n": 5})
page = get_history.sync("order.*", client=client)
check.assertEqual([(event.id, event.payload) for event in page.events], [(receipt.id, {"n": 5})])
check.assertIn('{"n":5}', subscribe.sync("order.*", client=client, replay="all", until="now"))

image = CloudEvent(specversion="1.0", id="1", source="/shop", type_="image.new", data_base64="/wA=")
publish_events.sync(client=client, body=image)
check.assertEqual(get_last_event.sync("image.new", client=client).payload.read(), b"\xff\x00")

job = take_job.sync("ship", client=client, filter_=["order.*"])
check.assertEqual((job.id, job.topic, job.payload, job.attempt), (receipt.id, "order.new", {"n": 5}, 1))
log_job_output.sync("ship", job.job, client=client, body=to_file("packing"))
retry_job.sync("ship", job.job, client=client, delay="1ms", body=to_file("no café"))
[attempt] = get_job.sync("ship", client=client, id=job.id).attempts
check.assertEqual((attempt.output, attempt.reason), ("packing", "no café"))

job = take_job.sync("ship", client=client)
check.assertEqual(job.attempt, 2)
fail_job.sync("ship", job.job, client=client)
check.assertEqual(retry_jobs.sync("ship", client=client, body=to_file(job.id)).jobs, 1)

acknowledge_job.sync("ship", take_job.sync("ship", client=client).job, client=client)
check.assertEqual([(group.name, group.done) for group in list_groups.sync(client=client)], [("ship", 1)])
check.assertIsNone(take_job.sync("ship", client=client, wait=1))
