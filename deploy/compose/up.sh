#!/usr/bin/env bash
# up.sh [COMPOSE ARGUMENTS] starts the containers of docker-compose.yml and waits until all brokers are ready. `make up`
# calls it. Compose would replace all containers at once when the image has changed, so this script restarts a running
# cluster one broker at a time, and clients can continue. With SECURE=1 the brokers use TLS and authentication; the
# certificates and client configurations are in the directory secure.
set -euo pipefail
: "${COMPOSE:=docker compose}" "${BALSA:=bin/balsa}"
kafka=("${CLUSTER_KAFKA_1:-19092}" "${CLUSTER_KAFKA_2:-19093}" "${CLUSTER_KAFKA_3:-19094}")
http=("${CLUSTER_HTTP_1:-19644}" "${CLUSTER_HTTP_2:-19645}" "${CLUSTER_HTTP_3:-19646}")
# Containers of a profile that an earlier run started also get the new image and settings. Otherwise the fourth broker
# could no longer connect to the others.
running() { [ -n "$($COMPOSE --profile "$1" ps -q "$2" 2>/dev/null)" ]; }
inherited=
if [[ " $* " != *" scale "* ]] && running scale broker-4; then
  set -- "$@" --profile scale
  inherited=1
fi
if [[ " $* " != *" watch "* ]] && running watch prometheus; then
  set -- "$@" --profile watch
fi
if [[ " $* " == *" scale "* ]]; then
  kafka+=("${CLUSTER_KAFKA_4:-19095}")
  http+=("${CLUSTER_HTTP_4:-19647}")
fi
brokers=$(printf ',127.0.0.1:%s' "${kafka[@]}")
brokers=${brokers:1}
if [ -n "${SECURE:-}" ]; then
  . "$(dirname "$0")/secure.sh"
fi

# A fourth broker that was decommissioned keeps running and never becomes ready, so it is waited for only while it is in the cluster.
retired() {
  [ -n "$inherited" ] && [ "$1" = "${http[3]}" ] || return 1
  local nodes
  nodes=$("$BALSA" cluster nodes -o json --brokers "$brokers") && [[ $nodes != *'"id": 4,'* ]]
}

ready() { retired "$1" || "$BALSA" health --http "127.0.0.1:$1" --wait 90s; }

healthy() { "$BALSA" cluster status --check --wait --timeout 5m --brokers "$brokers" >/dev/null; }

state=0
"$BALSA" cluster status --check --brokers "$brokers" --timeout 2s >/dev/null 2>&1 || state=$?
if [ $state = 6 ]; then # The cluster is running but degraded, so start its existing containers first.
  $COMPOSE "$@" up -d --no-recreate
  healthy
  state=0
fi
if [ $state = 0 ]; then
  for i in "${!kafka[@]}"; do
    $COMPOSE "$@" up -d --no-deps "broker-$((i + 1))"
    ready "${http[i]}"
    healthy
  done
fi
$COMPOSE "$@" up -d
for port in "${http[@]}"; do ready "$port"; done
if [ -n "${SECURE:-}" ]; then
  allow_metrics
  echo "ready: balsa cluster status --client-config $BALSA_CLIENT_CONFIG"
  echo "Configurations of clients to copy: $(ls secure/client* | tr '\n' ' ')"
  exit
fi
echo "console: http://127.0.0.1:${http[0]}/"
echo "ready: balsa cluster status --brokers $brokers"
