#!/bin/sh
# Runs the hub, the backend and Vite until Ctrl-C. `npm start` calls it.
set -eu
command -v ollie >/dev/null || { echo "cannot start the hub: install the command ollie first" >&2; exit 1; }

# The secret and the bus must stay out of this folder, whose files Vite serves.
data=$(mktemp -d)
(umask 077; openssl rand -hex 32 >"$data/secret")

# With limits for each topic, a flood in one room erases no other.
ollie hub --listen 8080 --jwt-secret-file "$data/secret" --jwt-audience chat \
  --retention keep-per-topic=1000,max-bytes-per-topic=20M "$data/bus" &
hub=$!
node server.ts "$data/secret" &
backend=$!
trap 'kill $hub $backend 2>/dev/null || true; wait; rm -r "$data"' EXIT
trap exit INT TERM

vite --host 127.0.0.1 --port 5173 --strictPort
