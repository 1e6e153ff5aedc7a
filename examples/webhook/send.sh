#!/bin/sh
# Sends a delivery as GitHub does, and prints the status. It takes the URL from $URL, and signs with $SECRET.
# Both are in the environment, since other users can see a command line.
set -eu
body='{"ref":"refs/heads/main"}'
signature=$(printf %s "$body" | python3 -c 'import hmac, os, sys
print(hmac.new(os.environb[b"SECRET"], sys.stdin.buffer.read(), "sha256").hexdigest())')
echo "url = $URL" | curl -K - -s -o /dev/null -w '%{http_code}\n' \
  -H 'Content-Type: application/json' -H 'X-GitHub-Event: push' -H 'X-GitHub-Delivery: 72d3162e' \
  -H "X-Hub-Signature-256: sha256=$signature" -d "$body"
