#!/bin/sh
# Imports the new rows of a CSV file, and exits with status 1 while a bad row waits for a correction.
set -eu
file=${1:?usage: sh import.sh FILE}
here=$(dirname "$0")
mkdir -p "$here/data"
bus=sqlite:$here/data/bus.db
database=$here/data/sales.db

sqlite3 "$database" 'CREATE TABLE IF NOT EXISTS sales (id INTEGER PRIMARY KEY, customer TEXT, cents INTEGER)'

# A file, unlike a pipe, lets an unreadable CSV file stop the script.
python3 "$here/rows.py" "$file" > "$here/data/rows.json"
ollie pub --json --key-for 30d "$bus" < "$here/data/rows.json"

# Status 65 means a bad row, which no retry can help. Any other failure, such as a locked database, is retried.
# The worker exits with 1 if a job has died. The report below covers that.
ollie work -g load -e sale --batch 500 --dead-on 65 --drain "$bus" -- sh "$here/load.sh" "$database" || [ $? = 1 ]

# The keys outlive their events, and the events of dead jobs stay.
ollie prune --older-than 7d "$bus" > /dev/null

sqlite3 "$database" "SELECT 'rows in the database: ' || count(*) FROM sales"

# Unlike the worker's status, this one also counts the jobs that died in an earlier run.
ollie jobs wait -g load -W 10s "$bus" && exit
ollie jobs show --state dead --json -g load "$bus" | jq -r '"not loaded: \(.payload | @csv)"'
echo "these rows are reported until you drop or retry their jobs; see $here/README.md" >&2
exit 1
