#!/bin/sh
# Creates three users, serves the page, and runs a hub until Ctrl-C.
set -eu
cd "$(dirname "$0")"

# The tokens must stay out of this folder, whose files every visitor can read.
data=$(mktemp -d)
python3 -m http.server --bind 127.0.0.1 3000 >/dev/null &
trap 'rm -r "$data"; kill $! 2>/dev/null' EXIT
trap exit INT TERM

# A token names a room as its topic does: chat:Living%20Room for "Living Room".
ann=$(ollie token add "$data/tokens" ann --topics chat:kitchen --topics chat:garden)
bob=$(ollie token add "$data/tokens" bob --topics chat:kitchen)
eve=$(ollie token add "$data/tokens" eve --topics chat:garden)
printf '%s\n' "ann: $ann" "bob: $bob" "eve: $eve" "Open http://localhost:3000/"

# With limits for each topic, a flood in one room erases no other.
ollie hub --listen 8080 --tokens "$data/tokens" --allow-origin http://localhost:3000 \
  --retention keep-per-topic=1000,max-bytes-per-topic=20M "$data/bus"
