#!/bin/sh
# Runs a command for each order. If its hub fails, the worker resumes at another one:
#
#   OLLIE_BUS="ws://:$TOKEN@10.0.0.20" ./worker.sh cat
exec ollie work -g ship -e 'order.>' -j 4 -- "$@"
