"""Prints the rows of a CSV file as lines for `ollie pub --json`."""

import csv
import json
import sys

with open(sys.argv[1], encoding="utf-8-sig", newline="") as file:
    rows = filter(None, csv.reader(file, strict=True))
    next(rows, None)  # The first row has the names of the columns.
    for row in rows:
        # The key is the whole row: the bus ignores a row that it has seen, but takes a corrected one. With the id as
        # the key, it would ignore the correction, too. A key has 1000 characters at most, so hash longer rows.
        print(json.dumps({"topic": "sale", "key": json.dumps(row), "payload": row}))
