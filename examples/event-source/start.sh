#!/bin/sh
# Publishes a reading, serves the page, and runs a hub until Ctrl-C.
set -eu
cd "$(dirname "$0")"

bus=$(mktemp -d)
python3 -m http.server --bind 127.0.0.1 3000 >/dev/null &
trap 'rm -r "$bus"; kill $! 2>/dev/null' EXIT
trap exit INT TERM

ollie pub -d 21.5 "$bus" sensor.1
echo "Open http://localhost:3000/"
ollie hub --listen 8080 --allow-origin http://localhost:3000 "$bus"
