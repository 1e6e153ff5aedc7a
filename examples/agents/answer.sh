#!/bin/sh
# Publishes an answer to a hub, with an event for each token. Start the hub and a server for index.html first, each in a
# terminal of its own, and open http://localhost:3000/:
#
#   ollie hub --allow-origin http://localhost:3000 sqlite:../agents.db
#   python3 -m http.server --bind 127.0.0.1 3000
set -eu

for token in Version ' ' 1.10; do
  # text/plain keeps 1.10 from becoming a number.
  curl -fsS -H 'Content-Type: text/plain' --data-raw "$token" http://127.0.0.1:8080/pub/session.s1.answer.1
done
