"""Ships each order as a job of the work group "shipping"."""

from hub import client, retry


@retry()
def take_job():
    # The bus stores the lease, so a restarted hub accepts the answer. Choose one longer than a job and a restart.
    options = {"filter": "order.new", "from": "start", "lease": "1m", "format": "ndjson"}
    response = client.post("/work/shipping", params=options).raise_for_status()
    return response.json() if response.content else None  # No job within 30 seconds.


@retry()
def answer(job, result, reason=""):
    response = client.post(f"/work/shipping/{job['job']}/{result}", content=reason)
    if response.status_code != 404:  # The job has been answered, or its lease has expired.
        response.raise_for_status()


def work(handle):
    """Runs handle for each job. The group retries a job if handle raises, or if no answer arrives within the lease."""
    while True:
        if job := take_job():
            try:
                handle(job["payload"])
            except Exception as error:
                answer(job, "retry", repr(error))
            else:
                answer(job, "done")


if __name__ == "__main__":
    work(lambda order: print("shipped", order["item"], flush=True))
