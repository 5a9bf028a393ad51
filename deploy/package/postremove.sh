#!/bin/sh
# The data, its secret and the user are kept even on purge, because a package must not delete messages.
set -e
if [ -d /run/systemd/system ]; then
  # preremove.sh has stopped the broker, unless the package was not configured: dpkg does not run it then.
  if [ "$1" = remove ]; then
    systemctl disable --now balsa.service >/dev/null 2>&1 || true
  fi
  systemctl daemon-reload || true
fi
if [ "$1" = purge ] && [ -d /var/lib/balsa ]; then
  echo "balsa: the data in /var/lib/balsa stays, and so does any /etc/balsa/secret; remove them by hand"
fi
