#!/bin/sh
# Runs after the files of the package were installed or replaced: creates the user for the units, and restarts the
# running units.
set -e
if command -v systemd-sysusers >/dev/null; then systemd-sysusers ollie.conf; fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  systemctl try-restart 'ollie-hub@*.service' 'ollie-serve9p@*.service'
  # A worker first lets its commands finish.
  systemctl try-restart --no-block 'ollie-work@*.service'
fi
