#!/usr/bin/env bash
# Runs a hub and a worker in a temporary directory, sends them three webhooks, and waits for Ctrl-C.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
port=${PORT:-8080}
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$directory"' EXIT
cd "$directory"

# The sender's token is valid only with a signature. The other one is for the dashboard.
openssl rand -hex 32 > github.secret
sender_token=$(ollie token add tokens github --pub 'github.>' --secret-file github.secret)
my_token=$(ollie token add tokens me --all)

ollie hub --listen "$port" --tokens tokens ./bus &
hub=$!
until curl -sf -o /dev/null "http://127.0.0.1:$port/readyz"; do
  kill -0 $hub
  sleep 0.2
done

# The hub recognizes the second delivery as a retry, and refuses the forged third one.
for secret in "$(cat github.secret)" "$(cat github.secret)" 'a wrong secret'; do
  URL="http://127.0.0.1:$port/pub/github.shop?token=$sender_token" SECRET=$secret "$here/send.sh"
done

# The event is stored, so the worker can start later. It exits once the job is done; a real one has no --drain.
ollie work -g deploy -e 'github.>' --drain ./bus -- "$here/deploy.sh"

echo "Open http://127.0.0.1:$port/ and enter the token $my_token"
wait
