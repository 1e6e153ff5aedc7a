#!/bin/sh
# Handles one delivery. The body is on standard input, and the headers are in the environment.
echo "$OLLIE_HEADER_X_GITHUB_EVENT: $(cat)"
# The first attempt fails, as a real one does when a server is down.
[ "$OLLIE_ATTEMPT" -gt 1 ] || { echo "the registry is down"; exit 1; }
echo "deployed"
