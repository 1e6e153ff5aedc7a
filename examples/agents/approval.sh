#!/bin/sh
# Asks for approval before an agent runs a command.
set -eu
bus=sqlite:../agents.db

ask() {
  answer=$(ollie request -W "$1" -d "$2" $bus session.s1.approval) || answer=no
  echo "$2: $answer"
}

# No approver is running. A request expires with its timeout, so an approver that starts later never sees it.
ask 1s 'rm -rf build'

ollie work -g approver -e 'session.*.approval' --reply $bus -- sh -c '
  command=$(cat)
  echo "the approver is asked about $command" >&2
  if [ "$command" = "make test" ]; then echo yes; else echo no; fi' &
trap 'kill $!; wait' EXIT

ask 1m 'make test'
