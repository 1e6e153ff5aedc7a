#!/bin/bash
# Answers each request on the topic upper with its text in capitals. Usage: respond.sh BUS

# --since includes the requests that arrived just before the script started.
# In JSON, a payload cannot pose as the header reply-to.
ollie sub -m --since 30s -e upper -f json "$1" | while read -r event; do
  to=$(jq -er '.headers."reply-to"' <<<"$event") || continue
  jq -j '.payload | tostring | ascii_upcase' <<<"$event" | ollie pub "$1" "$to"
done
