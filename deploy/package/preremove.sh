#!/bin/sh
# On removal, dpkg passes "remove" and rpm passes 0, the number of remaining versions. An upgrade leaves the broker
# running.
set -e
if [ "$1" = remove ] || [ "$1" = 0 ]; then
  if [ -d /run/systemd/system ]; then
    systemctl disable --now balsa.service || true
  fi
fi
