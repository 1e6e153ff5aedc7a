#!/bin/bash
# Gives the new bus of a sample the marks of a prune, retained events, a binary payload, and links in both directions.
# `events.ts` checks these. The cursors and the linked directory get names that begin with NAME.
# The arguments are BUS, NAME, and the command of Ollie.
set -euo pipefail
bus=$1 name=$2 ollie=("${@:3}")

# Runs a link with a cursor, until its target has an event.
link_until() {
  "${ollie[@]}" link -e 'chat.*' --cursor "$name.$1" "$2" "$3" &
  until [ -n "$("${ollie[@]}" events -e "$4" "$3")" ]; do kill -0 $!; sleep 0.1; done
  kill $!
  wait $! || true
}

"${ollie[@]}" pub -d read "$bus" log
"${ollie[@]}" events -e log --cursor "$name.behind" "$bus"
"${ollie[@]}" pub -d missed "$bus" log
"${ollie[@]}" events -e log --cursor "$name.ahead" "$bus"
"${ollie[@]}" pub -d kept "$bus" log
if [[ $bus == redis* ]]; then
  # Only a server removes events on Redis. The Ollie that wrote format 2 needs RETENTION=--keep-events=1.
  "${ollie[@]}" hub --listen 0 "${RETENTION---retention=keep=1}" "$bus" &
  until [ "$("${ollie[@]}" events "$bus")" = kept ]; do kill -0 $!; sleep 0.1; done
  kill $!
  wait $! || true
else
  "${ollie[@]}" prune --keep 1 "$bus"
fi

for color in red green; do "${ollie[@]}" pub --retain -d $color "$bus" color; done
"${ollie[@]}" pub -d blue "$bus" color
for state in on ""; do "${ollie[@]}" pub --retain -d "$state" "$bus" lamp; done

# Each byte three times, which is more than a page of the log holds inline.
printf '%b' "$(printf '\\x%02x' {0..255} {0..255} {0..255})" |
  "${ollie[@]}" pub --retain --header content-type=image/png "$bus" photo:zoë/1

"${ollie[@]}" pub -d in "dir:$name.peer" chat.in
"${ollie[@]}" pub -d out "$bus" chat.out
link_until inbound "dir:$name.peer" "$bus" chat.in
link_until outbound "$bus" "dir:$name.peer" chat.out
"${ollie[@]}" pub -d pending "dir:$name.peer" chat.pending
