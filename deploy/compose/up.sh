#!/usr/bin/env bash
# up.sh [COMPOSE ARGUMENTS] starts the containers of docker-compose.yml and waits until all brokers are ready. `make up`
# calls it. Compose would replace all containers at once when the image has changed, so this script restarts a running
# cluster one broker at a time, and clients can continue. SECURE=1 turns TLS and authentication on, and SECURE=0 turns
# them off. Otherwise the cluster stays as it was.
#
# The script must work with bash 3.2, which macOS has. There, expanding an empty array is an error.
set -euo pipefail
: "${COMPOSE:=docker compose}" "${BALSA:=bin/balsa}"
unset BALSA_CLIENT_CONFIG BALSA_PROFILE # They may belong to another cluster.
read -ra compose <<<"$COMPOSE"
[ $# = 0 ] || compose+=("$@")

# The published ports, by broker ID.
kafka=(- "${CLUSTER_KAFKA_1:-19092}" "${CLUSTER_KAFKA_2:-19093}" "${CLUSTER_KAFKA_3:-19094}"
  "${CLUSTER_KAFKA_4:-19095}")
http=(- "${CLUSTER_HTTP_1:-19644}" "${CLUSTER_HTTP_2:-19645}" "${CLUSTER_HTTP_3:-19646}" "${CLUSTER_HTTP_4:-19647}")
rocketmq=(- "${CLUSTER_ROCKETMQ_1:-19876}" "${CLUSTER_ROCKETMQ_2:-19877}" "${CLUSTER_ROCKETMQ_3:-19878}"
  "${CLUSTER_ROCKETMQ_4:-19879}")
grpc=(- "${CLUSTER_GRPC_1:-18081}" "${CLUSTER_GRPC_2:-18082}" "${CLUSTER_GRPC_3:-18083}" "${CLUSTER_GRPC_4:-18084}")
ids="1 2 3" # the brokers to run
requested=  # 4 if the user asked for that broker

fail() {
  printf '%s\n' "$@" >&2
  exit 1
}

# addresses SEPARATOR PORTS... prints the brokers' addresses on the host.
addresses() {
  local separator=$1 id list='' ports
  shift
  ports=("$@")
  for id in $ids; do list+="${separator}127.0.0.1:${ports[id]}"; done
  echo "${list:1}"
}

brokers() { addresses , "${kafka[@]}"; }

has_container() { [ -n "$("${compose[@]}" --profile "$1" ps -q "$2" 2>/dev/null)" ]; }

include_fourth() {
  ids+=" 4"
  compose+=(--profile scale)
}

# fourth_is_missing succeeds if broker 4 belongs to the running cluster, but not to the brokers of this run.
fourth_is_missing() {
  [[ $ids != *4* ]] || return 1
  local nodes
  nodes=$("$BALSA" cluster nodes -o json --brokers "$(brokers)") || fail "The cluster does not list its brokers."
  [[ $nodes == *'"id": 4,'* ]]
}

# volumes_are_secured asks a temporary container for each volume. PROBE_IMAGE is an image of this version, because an
# older CLUSTER_IMAGE cannot tell.
volumes_are_secured() {
  local id answer
  for id in 1 2 3; do
    answer=$(CLUSTER_IMAGE=${PROBE_IMAGE:-${CLUSTER_IMAGE:-}} "${compose[@]}" run --rm --no-deps -T "broker-$id" \
      config check --data-dir=/var/lib/balsa --previous-security=keep 2>&1 </dev/null) && continue
    [[ $answer == *"was secured"* ]] || fail "Cannot find out whether broker $id is secured:" "$answer"
    return 0
  done
  return 1
}

# leave_out handles a decommissioned broker, which keeps running but never becomes ready.
leave_out() {
  local container=${CLUSTER_NAME:-balsa}-$1 volume advice
  volume=$(docker inspect "$container" \
    --format '{{range .Mounts}}{{if eq .Destination "/var/lib/balsa"}}{{.Name}}{{end}}{{end}}')
  advice="Broker $1 was decommissioned, and cannot join again with its old data. To remove the data:
  docker rm --force $container && docker volume rm $volume"
  [ "$1" != "$requested" ] || fail "$advice"
  echo "$advice"
  ids=${ids/$1/}
}

# await_broker waits until a broker is ready, and prints the reason whenever it changes.
await_broker() {
  local deadline=$((SECONDS + 90)) reason previous=
  until reason=$("$BALSA" health --http "127.0.0.1:${http[$1]}" --wait 2s 2>&1); do
    if [[ $reason == *"was decommissioned"* ]]; then
      leave_out "$1"
      return
    fi
    if [ $SECONDS -ge $deadline ]; then
      "${compose[@]}" logs --tail 20 "broker-$1" >&2
      fail "Broker $1 is not ready: ${reason#balsa: }"
    fi
    [ "$reason" = "$previous" ] || echo "Waiting for broker $1: ${reason#balsa: }"
    previous=$reason
  done
}

start_broker() { "${compose[@]}" up -d --no-deps "broker-$1"; }

await_brokers() {
  local id
  for id in $ids; do await_broker "$id"; done
}

start_missing_member() {
  if fourth_is_missing; then
    echo "Starting broker 4, which belongs to this cluster."
    include_fourth
    start_broker 4
    await_broker 4
  fi
}

check_cluster() { "$BALSA" cluster status --check --brokers "$(brokers)" "$@" 2>&1; }

await_healthy() {
  local status
  check_cluster --wait --timeout 5s >/dev/null && return
  echo "Waiting up to 5 minutes until all replicas are in sync."
  status=$(check_cluster --wait --timeout 5m) || fail "$status"
}

# update_running_cluster first starts the brokers that are down, and then replaces outdated containers one at a time.
update_running_cluster() {
  local id state=0
  check_cluster --timeout 2s >/dev/null || state=$?
  [ $state = 0 ] || [ $state = 6 ] || return 0
  if [ $state = 6 ]; then
    for id in $ids; do
      "$BALSA" health --live --http "127.0.0.1:${http[id]}" >/dev/null 2>&1 || start_broker "$id"
    done
    await_brokers
  fi
  start_missing_member
  await_healthy
  for id in $ids; do
    start_broker "$id"
    await_broker "$id"
    await_healthy
  done
}

print_addresses() {
  local first s=${secure:+s}
  read -r first _ <<<"$ids"
  echo "Kafka:    $(brokers)"
  echo "AMQP:     amqp$s://127.0.0.1:${kafka[first]}/ (or any other Kafka address)"
  echo "RocketMQ: $(addresses ';' "${rocketmq[@]}")"
  echo "  gRPC:   $(addresses ';' "${grpc[@]}")"
  echo "console: http$s://127.0.0.1:${http[first]}/"
  echo "To point the balsa commands at this cluster:"
  if [ -n "$secure" ]; then
    printf '  export BALSA_BROKERS=%s BALSA_CLIENT_CONFIG=%q\n' "$(brokers)" "$PWD/$BALSA_CLIENT_CONFIG"
    echo "The password of the user admin is in secure/admin.password. Client configurations:" secure/client*
    echo "ready: balsa cluster status --client-config $BALSA_CLIENT_CONFIG"
  else
    echo "  export BALSA_BROKERS=$(brokers); unset BALSA_CLIENT_CONFIG"
    echo "ready: balsa cluster status --brokers $(brokers)"
  fi
}

# Compose would build a missing image from this directory, and give it the requested name.
if [ -n "${CLUSTER_IMAGE:-}" ] && ! docker image inspect "$CLUSTER_IMAGE" >/dev/null 2>&1; then
  docker pull "$CLUSTER_IMAGE"
fi

secure=
case $(tr '[:upper:]' '[:lower:]' <<<"${SECURE:-}") in
1 | true | yes | y | on) secure=1 ;;
0 | false | no | n | off) export CLUSTER_PREVIOUS_SECURITY=drop ;;
'')
  if volumes_are_secured; then
    [ -e secure/ca.crt ] || fail "This cluster is secured, but secure/ca.crt is missing. Restore secure/, or run:" \
      "  make up SECURE=1   to create new certificates and a new password for admin" \
      "  make up SECURE=0   to turn security off" \
      "  make down V=1      to delete the data"
    echo "This cluster stays secured. To turn security off, run make up SECURE=0."
    secure=1
  fi
  ;;
*) fail "SECURE must be 1 or 0, not '$SECURE'." ;;
esac

# Containers of a profile that an earlier run started also get the new image and settings. Otherwise the fourth broker
# could no longer connect to the others.
if [[ " ${compose[*]} " == *" scale "* ]]; then
  ids+=" 4"
  requested=4
elif has_container scale broker-4; then
  include_fourth
fi
if has_container watch prometheus; then
  compose+=(--profile watch)
fi

if [ -n "$secure" ]; then
  # shellcheck source=deploy/compose/secure.sh
  . "$(dirname "$0")/secure.sh"
  export BALSA_CLIENT_CONFIG=secure/client.properties CLUSTER_AMQP=5671
  compose+=(-f docker-compose.yml -f deploy/compose/secure.yml)
  write_secure_files "$(brokers)"
fi

if [ -n "$secure" ] && credentials_are_new; then
  "${compose[@]}" up -d --force-recreate # Existing containers may have mounted a directory that was deleted.
  await_brokers
  read -r first _ <<<"$ids"
  store_passwords "${compose[@]}" exec -T "broker-$first" /balsa
else
  update_running_cluster
  "${compose[@]}" up -d
  await_brokers
fi
start_missing_member
await_healthy
[ -z "$secure" ] || allow_metrics "$(brokers)"
print_addresses
