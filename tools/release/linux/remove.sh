#!/bin/sh
# Runs before the files of the package are removed: stops and disables the units. Before an update, $1 is "upgrade" from
# dpkg, and 1 from rpm.
set -e
case $1 in
  remove | 0)
    if [ -d /run/systemd/system ]; then
      # First the sockets, since a client would start its hub again.
      systemctl stop 'ollie-hub-front@*.socket'
      systemctl stop 'ollie-work@*.service' 'ollie-hub@*.service' 'ollie-serve9p@*.service'
      systemctl disable ollie-hub-front@.socket ollie-hub@.service ollie-serve9p@.service ollie-work@.service
    fi
    ;;
esac
