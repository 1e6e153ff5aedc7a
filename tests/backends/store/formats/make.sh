#!/bin/bash
# Writes the sample of a format, NUMBER.tar.gz, beside this script: a directory and a SQLite bus, each with a cursor, a
# key, schedules, a job in each state, and MQTT sessions. NUMBER-attempts.tar.gz has two more buses, with suspected
# poison jobs, a restarting job and the output of a batch. NUMBER-events.tar.gz has two with the events of
# add_events.sh; if ONLY_EVENTS is set, the script writes only that one. It needs sqlite3 and mosquitto_sub.
# The arguments are the command of Ollie, such as: deno run -A "$PWD/cli.ts"
set -euo pipefail
ollie=("$@")
samples=$(realpath "$(dirname "$0")")
cd "$(mktemp -d)"
trap 'rm -r "$PWD"' EXIT

# Runs a worker until it has the job that is to stay running, and kills it.
work() {
  mkfifo started
  "${ollie[@]}" work -g send -e 'mail.*' --backoff 1h..1h --dead-on 3 "$1" -- sh -c '
    case $(cat) in
      done) echo sent ;;
      dead) exit 3 ;;
      retrying) exit 1 ;;
      running) echo $$ >started; exec sleep 60 ;;
    esac' &
  read -r command <started
  "${ollie[@]}" pub -d waiting "$1" mail.waiting
  "${ollie[@]}" jobs cancel -g send "$1" "$("${ollie[@]}" pub -v -d cancelled "$1" mail.cancelled)"
  kill -KILL $! "$command"
  wait
  rm started
}

# Starts a worker for the group and topic $2, and waits until $3 commands run. They end with their worker.
hold() {
  "${ollie[@]}" work -g "$2" -e "$2" -j "$3" --retries 1 --backoff 0s..0s "$1" -- \
    sh -c 'echo >>started; exec sleep 60' &
  until [ -e started ] && [ "$(wc -l <started)" -eq "$3" ]; do kill -0 $!; sleep 0.1; done
  rm started
}

# Leaves the session of a sleeping client, with a plain and a shared subscription and a will that waits for a day.
sleep_in_session() {
  "${ollie[@]}" hub --listen 0 --mqtt 0 "$1" 2>log &
  local hub=$! url
  until url=$(grep -o 'mqtt://[0-9.:]*' log); do kill -0 $hub; sleep 0.1; done
  mosquitto_sub -h 127.0.0.1 -p "${url##*:}" -V 5 -i porch -c -x 4294967295 -q 1 -t mail/waiting \
    -t '$share/pool/mail/cancelled' --will-topic status --will-payload gone -D will will-delay-interval 86400 &
  until "${ollie[@]}" sessions "$1" | grep -q mail/waiting; do kill -0 $!; sleep 0.1; done
  kill -KILL $!
  kill $hub
  wait
  rm log
}

# The reserves are random bytes, and cursors/ has the paths of this machine.
pack() {
  local format
  format=$(sqlite3 -readonly database 'PRAGMA user_version')
  tar --owner=0 --group=0 --numeric-owner --exclude='reserve*' --exclude=cursors -czf "$samples/$format$1.tar.gz" ./*
  rm -r ./*
}

for bus in dir:directory sqlite:database; do "$samples/add_events.sh" $bus "${bus#*:}" "${ollie[@]}"; done
pack -events
[ -z "${ONLY_EVENTS-}" ] || exit 0

for bus in dir:directory sqlite:database; do
  "${ollie[@]}" pub -d red $bus color
  "${ollie[@]}" work -g send -e 'mail.*' --drain $bus -- true
  "${ollie[@]}" pub --ttl 1s -d expired $bus mail.expired
  sleep 1
  "${ollie[@]}" pub --key order-1 --header tenant=a -d done $bus mail.done
  "${ollie[@]}" events --cursor "${bus#*:}.cursor" $bus
  for state in dead retrying running; do "${ollie[@]}" pub -d $state $bus mail.$state; done
  sleep_in_session $bus
  work $bus
  "${ollie[@]}" pub --at 2200-01-01T00:00:00Z --key tea --header published-by=ann -d tea $bus reminder:ann
  "${ollie[@]}" pub --cron '0 3 29 2 *' --tz UTC -d all $bus backup
done
pack ""

for bus in dir:directory sqlite:database; do
  for topic in batch batch suspect suspect; do "${ollie[@]}" pub -d $topic $bus $topic; done
  "${ollie[@]}" work -g batch -e batch --batch 2 --drain $bus -- echo shared
  hold $bus suspect 2
  kill -KILL $!
  wait
  # The next process records the loss of the worker.
  until [ "$("${ollie[@]}" jobs list -g suspect --json $bus | grep -c '"failures":1')" -eq 2 ]; do sleep 0.1; done
  id=$("${ollie[@]}" pub -v -d restart $bus restart)
  hold $bus restart 1
  # A stopped worker cannot carry out the restart.
  kill -STOP $!
  "${ollie[@]}" jobs retry -g restart $bus "$id"
  kill -KILL $!
  wait
done
pack -attempts
