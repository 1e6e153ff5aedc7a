#!/usr/bin/env bash
# Runs a hub and the three programs in a temporary directory, until Ctrl-C.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
port=${PORT:-8080}
export HUB_URL=http://127.0.0.1:$port

if [ -z "${PYTHON:-}" ]; then
  python3 -m venv "$here/.venv"
  "$here/.venv/bin/pip" install -q -r "$here/requirements.txt"
  PYTHON=$here/.venv/bin/python
fi

directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$directory"' EXIT
cd "$directory"

# The programs retry, so they need not wait for the hub.
ollie hub --listen "$port" ./bus &
"$PYTHON" -B "$here/consumer.py" &
"$PYTHON" -B "$here/worker.py" &
"$PYTHON" -B "$here/publisher.py"
wait
