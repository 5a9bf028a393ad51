# shellcheck shell=bash
# up.sh sources this file for a secured cluster. Certificates, users and client configurations are in the directory
# secure, which only its owner can enter. The containers run as other users, so the files that they mount are
# world-readable copies in secure/containers.
mounted=secure/containers
pending=secure/.new-passwords # exists until the cluster has the passwords of this directory

# write_secure_files BROKERS creates the credentials if there are none, and copies them for the containers.
write_secure_files() {
  local file
  if [ ! -e secure/ca.crt ]; then
    "$BALSA" cert create secure --hosts broker-1,broker-2,broker-3,broker-4 --brokers "$1" --force >/dev/null
    rm -f $mounted/prometheus.password
  fi
  if [ ! -e $mounted/prometheus.password ]; then
    touch $pending
    mkdir -p $mounted
    head -c 18 /dev/urandom | base64 >$mounted/prometheus.password
  fi
  if ! grep -q '^prometheus:' secure/users; then
    "$BALSA" user create prometheus --password-file $mounted/prometheus.password --print >>secure/users
  fi
  for file in ca.crt gossip.keys users broker-1.pem broker-2.pem broker-3.pem broker-4.pem; do
    install -m 0644 "secure/$file" $mounted/
  done
  # Add credentials to the brokers' scrape jobs.
  sed '/job_name: balsa/r deploy/prometheus/login.yml' deploy/compose/prometheus.yml >$mounted/prometheus.yml
  chmod -R a+rX $mounted
}

credentials_are_new() { [ -e $pending ]; }

# store_passwords COMMAND... sets the new passwords with a command that runs balsa in a broker's container. Brokers read
# the file of users only if their cluster has never had a user.
store_passwords() {
  local file user options=(--local --data-dir=/var/lib/balsa --password-file -)
  for file in secure/admin.password $mounted/prometheus.password; do
    user=$(basename "$file" .password)
    "$@" user create "$user" "${options[@]}" <"$file" >/dev/null 2>&1 ||
      "$@" user password "$user" "${options[@]}" <"$file" >/dev/null
  done
  rm $pending
}

# allow_metrics BROKERS lets Prometheus read metrics, and nothing else.
allow_metrics() { "$BALSA" acl allow prometheus describe --cluster --brokers "$1" >/dev/null; }
