#!/bin/bash
# Writes the sample of a format on Redis, NUMBER.tar.gz, beside this script: the dump of a server whose bus has the
# events of add_events.sh. Use Redis 7.0, whose dump each supported server loads. Never make an older sample again.
# The arguments are the command of Ollie, such as: deno run -A "$PWD/cli.ts"
set -euo pipefail
samples=$(realpath "$(dirname "$0")")
cd "$(mktemp -d)"
redis-server --port 0 --unixsocket socket --save '' >log &
server=$!
trap 'kill $server; rm -r "$PWD"' EXIT
until [ -S socket ]; do kill -0 $server; sleep 0.1; done

"$samples/../../../../backends/store/formats/add_events.sh" "redis+unix://$PWD/socket?key=ollie" redis "$@"

redis-cli -s socket save
format=$(redis-cli -s socket get '{ollie}:format')
tar --owner=0 --group=0 --numeric-owner --exclude='reserve*' --exclude=cursors -czf "$samples/$format.tar.gz" dump.rdb redis.*
