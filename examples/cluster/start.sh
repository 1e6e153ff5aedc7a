#!/bin/sh
# Runs the whole cluster on one Linux machine, until Ctrl-C. It keeps its events in a temporary directory.
set -eu

# Linux answers at each address that begins with 127, so each program gets one of those in place of its machine's.
network=${LOOPBACK_NETWORK:-127.0.0}
proxy=$network.20:8080
home=$(mktemp -d)
pids=
trap 'kill $pids 2> /dev/null || true; wait; rm -r "$home"' EXIT
trap exit INT TERM

for file in nats.conf hub.sh haproxy.cfg publish.sh; do
  sed -e "s|//10\.0\.0\.20|//$proxy|" -e "s|bind :80|bind $proxy|" -e "s|10\.0\.0\.|$network.|g" \
    -e "s|^  server hub.*|& source $network.20|" "$file" > "$home/$file"
done
cd "$home"

wait_for() {
  curl --fail --silent --noproxy '*' --output /dev/null --retry 60 --retry-delay 1 --retry-all-errors "http://$1"
}

for n in 1 2 3; do
  mkdir "node$n"
  NODE=node$n ADDRESS=$network.$n env -C "node$n" nats-server -c ../nats.conf &
  pids="$pids $!"
done
for n in 1 2 3; do wait_for "$network.$n:8222/healthz"; done

TOKEN=$(ollie token add tokens app --all)
for n in 11 12 13; do
  ADDRESS=$network.$n sh hub.sh &
  pids="$pids $!"
  wait_for "$network.$n:8080/readyz"
done

haproxy -f haproxy.cfg &
pids="$pids $!"
wait_for "$proxy/readyz"
TOKEN=$TOKEN no_proxy='*' sh publish.sh > /dev/null

echo "The cluster is ready. In another terminal, run:"
echo "export OLLIE_BUS=ws://:$TOKEN@$proxy"
echo "./worker.sh cat"
wait
