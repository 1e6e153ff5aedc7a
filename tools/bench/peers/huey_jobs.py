"""Lets huey's consumer run empty tasks from SQLite. Prints the jobs a second. Arguments: a file, the number of jobs and of workers."""
import itertools
import os
import sys
import threading
import time

from huey import SqliteHuey

path, count, workers = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
huey = SqliteHuey(filename=path, fsync=True)
numbers = itertools.count(1)
finished = threading.Event()


@huey.task()
def job(payload):
    if next(numbers) == count:
        finished.set()


for number in range(count):
    job(str(number))
consumer = huey.create_consumer(workers=workers, periodic=False)
began = time.perf_counter()
consumer.start()
finished.wait()
print(round(count / (time.perf_counter() - began)), flush=True)
os._exit(0)
