"""One function as a task of Celery, Dramatiq or huey, or as a persistent command of Ollie.

The variables QUEUE, URL, COUNT and MARKS name the program, its store, the number of jobs and a file. The first and the
last job append their time to that file. As a program, this fills the queue with texts of a size, or serves Ollie.
"""

import json
import os
import sys
import time

QUEUE, URL, COUNT, MARKS = (os.environ[name] for name in ("QUEUE", "URL", "COUNT", "MARKS"))
MARKED = 0, int(COUNT) - 1


def measure(payload):
    if payload["number"] in MARKED:
        with open(MARKS, "a") as marks:
            print(time.monotonic(), file=marks)
    return len(payload["text"])


if QUEUE == "celery":
    from celery import Celery

    app = Celery(broker=URL)
    send = app.task(name="measure", acks_late=True, ignore_result=True)(measure).delay
elif QUEUE == "dramatiq":
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    dramatiq.set_broker(RedisBroker(url=URL))
    # Dramatiq warns of each result that it does not store.
    send = dramatiq.actor(lambda payload: measure(payload) and None, actor_name="measure").send
elif QUEUE == "huey":
    from huey import SqliteHuey

    huey = SqliteHuey(filename=URL, fsync=True, results=False)
    # The name of a task begins with that of its module.
    measure.__module__ = "python_jobs"
    send = huey.task()(measure)

if __name__ == "__main__" and QUEUE == "ollie":
    for line in sys.stdin:
        job = json.loads(line)
        print(json.dumps({"ack": job["id"], "result": measure(job["payload"])}), flush=True)
elif __name__ == "__main__":
    for number in range(int(COUNT)):
        send({"number": number, "text": "x" * int(sys.argv[1])})
