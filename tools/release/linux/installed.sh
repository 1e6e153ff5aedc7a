#!/bin/sh
# Runs after the files of the package were installed or replaced: creates the user for the units, and restarts the
# running units.
set -e
if command -v systemd-sysusers >/dev/null; then systemd-sysusers ollie.conf; fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  # A bus is migrated only once its old processes have exited. The order of the units lets all stop before one starts.
  # A worker first lets its commands finish, one of which may be this installation, so do not wait for that.
  wait_option=
  if [ -n "$(systemctl list-units --no-legend --state=active,deactivating 'ollie-work@*.service')" ]; then
    wait_option=--no-block
    systemctl try-restart --no-block 'ollie-work@*.service'
  fi
  systemctl try-restart $wait_option 'ollie-hub@*.service' 'ollie-serve9p@*.service' ||
    echo "ollie: a server has not started yet; run ollie doctor on its bus in /var/lib/ollie" >&2
fi
