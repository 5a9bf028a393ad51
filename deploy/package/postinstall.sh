#!/bin/sh
# Creates the user and the data directory. It neither starts nor restarts the broker: with the default settings the
# broker would bootstrap a single-broker cluster, and a cluster must be upgraded one broker at a time.
set -e
if ! getent passwd balsa >/dev/null; then
  if command -v systemd-sysusers >/dev/null; then
    systemd-sysusers balsa.conf
  else
    groupadd --system balsa
    useradd --system --gid balsa --home-dir /var/lib/balsa --no-create-home --shell /usr/sbin/nologin balsa
  fi
fi
if [ ! -d /var/lib/balsa ]; then
  mkdir -m 0750 /var/lib/balsa
  chown balsa:balsa /var/lib/balsa
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
