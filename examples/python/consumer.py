"""Copies each order into a database once, and resumes after a restart."""

import json
import sqlite3

from hub import client, retry

db = sqlite3.connect("orders.db")
db.execute("CREATE TABLE IF NOT EXISTS orders (item, position)")


@retry()
def follow():
    last = db.execute("SELECT position FROM orders ORDER BY rowid DESC LIMIT 1").fetchone()
    start = {"after": last[0]} if last else {"replay": "all"}
    with client.stream("GET", "/sub/order.new", params={"format": "ndjson", **start}) as response:
        for line in response.raise_for_status().iter_lines():
            if line:  # An empty line is a heartbeat.
                store(json.loads(line))


def store(event):
    if "payload" not in event:  # A gap or an error, such as events that retention has removed.
        print("warning:", event)
        return
    item = event["payload"]["item"]
    with db:  # One transaction stores the order and its position, so a kill cannot separate them.
        db.execute("INSERT INTO orders VALUES (?, ?)", (item, event["position"]))
    print("stored", item, flush=True)


while True:  # A hub ends its streams when it stops.
    follow()
