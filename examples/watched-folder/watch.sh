#!/bin/bash
# Publishes the name of each file in ./inbox on the topic file.new. Usage: watch.sh BUS

# rsync, browsers and editors use such names until a file is complete.
temporary='^inbox/[.#]|~$|\.(tmp|temp|part|partial|filepart|crdownload|swp)$'

mkdir -p inbox
inotifywait -m -e close_write,moved_to --format '%w%f' inbox 2>&1 | while IFS= read -r line; do
  # List the folder only once it is watched, so that no file arrives unseen in between.
  [ "$line" != 'Watches established.' ] || find inbox/ -maxdepth 1 -type f
  case $line in
    inbox/*) printf '%s\n' "$line" ;;
    *) echo "$line" >&2 ;;
  esac
done | grep --line-buffered -aviE "$temporary" | ollie pub --lines "$1" file.new
