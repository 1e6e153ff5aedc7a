#!/bin/bash
# Writes the sample of a format on NATS, NUMBER.tar.gz, beside this script: the files of a server whose bus has a group,
# schedules and the events of add_events.sh. Never make an older sample again.
# The arguments are the number, and the command of Ollie, such as: 2 deno run -A "$PWD/cli.ts"
set -euo pipefail
sample=$(realpath "$(dirname "$0")")/$1.tar.gz
ollie=("${@:2}")
cd "$(mktemp -d)"
nats-server-current -js -sd . -a 127.0.0.1 -p -1 2>log &
server=$!
trap 'kill $server 2>/dev/null; rm -r "$PWD"' EXIT
until address=$(grep -o '127.0.0.1:[0-9]*' log); do kill -0 $server; sleep 0.1; done
bus=nats://$address/ollie

"${sample%/*}/../../../../backends/store/formats/add_events.sh" "$bus" nats "${ollie[@]}"
for state in "done" dead; do "${ollie[@]}" pub -d $state "$bus" mail.$state; done
"${ollie[@]}" work --drain -g send -e 'mail.*' --retries 0 "$bus" -- grep -q "done" || true
"${ollie[@]}" pub -d waiting "$bus" mail.waiting
"${ollie[@]}" pub --at 2200-01-01 --key tea --retain -d later "$bus" reminder:ann
"${ollie[@]}" pub --cron '0 3 29 2 *' -d again "$bus" backup

kill $server
wait $server || true
trap 'rm -r "$PWD"' EXIT
tar --owner=0 --group=0 --numeric-owner --exclude='reserve*' --exclude=cursors -czf "$sample" jetstream nats.*
