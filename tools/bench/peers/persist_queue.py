"""Puts jobs into a persist-queue on SQLite, then takes and acknowledges each. Prints the jobs a second. Arguments: a directory, the number."""
import sys
import time

import persistqueue

path, count = sys.argv[1], int(sys.argv[2])
queue = persistqueue.SQLiteAckQueue(path, auto_commit=True)
for job in range(count):
    queue.put(str(job))
began = time.perf_counter()
for _ in range(count):
    queue.ack(queue.get(block=False))
print(round(count / (time.perf_counter() - began)))
