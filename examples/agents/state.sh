#!/bin/sh
# Publishes the states of an agent, and waits until it is idle.
set -eu
bus=sqlite:../agents.db
topic=session.s1.agent.coder.state

ollie pub -d busy $bus $topic
echo "the agent is $(ollie sub --latest -e $topic $bus)"

# This stands for the agent, which ends its work at some time.
ollie pub -d idle $bus $topic &

# --latest begins with the current state, so this cannot miss a change that has just happened.
ollie sub -m --latest -e $topic -f '{payload}' $bus | grep -qx idle
echo "the agent is idle"
wait
