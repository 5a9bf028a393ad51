#!/bin/sh
# Creates the user and the data directory, and secures a new installation. It neither starts nor restarts the broker:
# with the default settings the broker would bootstrap a single-broker cluster, and a cluster must be upgraded one
# broker at a time.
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

# For a first installation, dpkg passes "configure" without a previous version, and rpm passes 1. The files that secure
# it are not part of the package, so that an upgrade cannot lock out the clients of an open broker.
dropin=/etc/systemd/system/balsa.service.d/secure.conf
first=false
case "${1:-} ${2:-}" in "configure " | "1 ") first=true ;; esac
if $first && [ ! -e "$dropin" ] && [ -z "$(ls -A /var/lib/balsa)" ]; then
  # A chroot may lack /dev/urandom. The broker then refuses to start until the file has a secret.
  if [ ! -s /etc/balsa/secret ]; then
    (umask 0077 && head -c 32 /dev/urandom | base64 >/etc/balsa/secret)
  fi
  if [ ! -s /etc/balsa/secret ]; then
    echo "balsa: no secret was generated; run: openssl rand -base64 32 > /etc/balsa/secret" >&2
  fi
  chown root:balsa /etc/balsa/secret
  chmod 0640 /etc/balsa/secret
  mkdir -p "${dropin%/*}"
  printf '%s\n' '# Requires TLS and a login. To run an open broker, delete this file before the first start.' \
    '[Service]' 'Environment=BALSA_SECURE=/etc/balsa/secret' >"$dropin"
  echo "balsa: all brokers of a cluster need the same /etc/balsa/secret before their first start"
  echo "balsa: the first start writes the administrator's configuration to /var/lib/balsa/admin"
elif [ ! -e "$dropin" ]; then
  echo "balsa: this broker keeps its security settings; to close an open cluster, see: balsa cluster close --help"
fi

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
