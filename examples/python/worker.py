"""Ships each order as a job of the work group "shipping"."""

import json
import threading

from hub import client, retry

LEASE_SECONDS = 30


@retry()
def take_job():
    # The bus stores the lease, so a restarted hub accepts the answer.
    options = {"filter": "order.new", "from": "start", "lease": LEASE_SECONDS, "format": "ndjson"}
    response = client.post("/work/shipping", params=options).raise_for_status()
    return response.json() if response.content else None  # No job within 30 seconds.


@retry()
def send(job, action, body=""):
    """Returns whether the job may go on. After 404 its lease has ended, and after 410 an operator has cancelled it."""
    response = client.post(f"/work/shipping/{job['job']}/{action}", content=body)
    return response.status_code not in (404, 410) and response.raise_for_status().is_success


def keep_lease(job, stopped):
    """Sends a heartbeat until the job ends, so that it can take longer than its lease."""
    while not stopped.wait(LEASE_SECONDS / 3):
        if not send(job, "extend"):
            stopped.set()


def work(handle):
    """Runs handle(payload, stopped) for each job. The group keeps its result, or retries the job if it raises."""
    while True:
        if job := take_job():
            stopped = threading.Event()
            threading.Thread(target=keep_lease, args=(job, stopped), daemon=True).start()
            try:
                answer = "done", json.dumps(handle(job["payload"], stopped))
            except Exception as error:
                answer = "retry", repr(error)
            if stopped.is_set():  # The handler may have returned with its work unfinished.
                answer = "release", "the job was stopped"
            stopped.set()
            send(job, *answer)


if __name__ == "__main__":
    work(lambda order, stopped: print("shipped", order["item"], flush=True))
