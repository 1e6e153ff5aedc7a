#!/bin/sh
# Runs one of the three hubs, as in `ADDRESS=10.0.0.11 ./hub.sh`. A hub stores nothing itself, and may share a machine
# with a node.
#
# First make a token, and copy the file `tokens` to each hub:
#
#   ollie token add tokens app --all
#
# The first hub creates the stream, which keeps all events until you add --retention. If you have a bus already, move it
# before you start a hub:
#
#   ollie move --stream EVENTS sqlite:bus.db nats://10.0.0.1,10.0.0.2,10.0.0.3/app
#
# Restart one hub after another, and go on when it answers GET /readyz with 200. Its clients resume at another hub, and
# miss no event.
exec ollie hub --listen "$ADDRESS:8080" --tokens tokens --trust-proxy 10.0.0.20 \
  --stream EVENTS --replicas 3 nats://10.0.0.1,10.0.0.2,10.0.0.3/app
