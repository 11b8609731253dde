#!/usr/bin/env bash
# The init container of a node. Writes its configuration, the hashes of the admin tokens, and the settings for commands.
set -euo pipefail
id=${POD_NAME##*-}
host=$POD_NAME.$POD_DOMAIN
case $POD_IP in *:*) any='[::]' ;; *) any=0.0.0.0 ;; esac
cd /run/highwater
# The pods of chart 0.5 have a file instead of the variable.
settings=${SHARED_SETTINGS:-$(</etc/highwater/chart/shared.toml)}

# Repeats a lookup for two minutes, because roles and load balancers may be created after the pod. After a reboot, the
# pod's last result will do: a later revision may have taken the role away. The first argument names the result.
look_up() {
  local saved=/tmp/.looked-up-$1 found
  until found=$(highwater kubernetes "${@:2}"); do
    [ ! -s "$saved" ] || { found=$(<"$saved") && break; }
    [ "$SECONDS" -lt 120 ] || return 1
    sleep 2
  done
  [ ! -w /tmp ] || echo "$found" >"$saved"
  echo "$found"
}

# Arguments: the listener's key, its port, and its advertised address if that is not the pod's own.
listener() {
  echo "$1.bind = \"$any:$2\""
  echo "$1.advertised = \"${3:-$host:$2}\""
}

# Arguments: the listener's name, its port, and flags that find its port in the Service.
outside_listener() {
  local address flags=(--node "$NODE_NAME" "${@:3}")
  [ -z "${EXTERNAL_HOST:-}" ] || flags+=(--host "${EXTERNAL_HOST//'{id}'/$id}")
  address=$(look_up "address-$1" service-address "$EXTERNAL_SERVICE" "${flags[@]}")
  listener "listeners.$1" "$2" "$address"
}

print_config() {
  local name port protocol is_external client_auth rack
  echo "node_id = $id"
  listener listeners.internal 9092
  listener cluster_listener 9093
  listener admin_listener 9094
  listener replica_listener 9095
  # These keys are not in the shared settings, because a pod of chart 0.5 may still read those.
  if [ -n "${SCHEMA_PROTOCOL:-}" ]; then
    listener schema_listener 8081
    echo "schema_listener.protocol = \"$SCHEMA_PROTOCOL\""
    [ -z "${SCHEMA_CLIENT_AUTH:-}" ] || echo "schema_listener.client_auth = \"$SCHEMA_CLIENT_AUTH\""
  fi
  while read -r name port protocol is_external client_auth && [ -n "$name" ]; do
    if [ "$is_external" = true ]; then
      outside_listener "$name" "$port" --port-name "$name"
    else
      listener "listeners.$name" "$port"
    fi
    echo "listeners.$name.protocol = \"$protocol\""
    [ -z "$client_auth" ] || echo "listeners.$name.client_auth = \"$client_auth\""
  done <<<"${FURTHER_LISTENERS:-}"
  if [ -n "${RACK_LABEL:-}" ]; then
    rack=$(look_up rack node-label "$NODE_NAME" "$RACK_LABEL")
    echo "rack = \"$rack\""
  fi
  [ -z "${EXTERNAL_SERVICE:-}" ] || outside_listener external 9096
  echo "$settings"
}

# Leaves the admin's token in `token`.
print_token_hashes() {
  local key file
  for key in viewer records operator admin; do
    file=/etc/highwater/tokens/$key
    [ -f "$file" ] || [ "$key" = admin ] || continue
    token=$(tr -d '\r\n' <"$file") || token=
    if [[ ! $token =~ ^[A-Za-z0-9._~+/=-]{16,}$ ]]; then
      echo "the key $key in the Secret of admin.tokenSecretName must hold a token of 16 or more letters and digits;" \
        "make one with: openssl rand -hex 24" >&2
      exit 1
    fi
    echo "$key ${key/records/viewer+records} sha256:$(printf %s "$token" | sha256sum | cut -d ' ' -f 1)"
  done
}

print_client_settings() {
  printf 'admin = "%s:9094"\nbootstrap = "%s:9092"\n' "$host" "$host"
  [[ $settings != *$'\ntls.ca '* ]] || echo 'ca = "/etc/highwater/tls/ca.crt"'
  [[ $settings != *'listeners.internal.protocol = "PLAINTEXT"'* ]] || echo 'protocol = "PLAINTEXT"'
  if [ -n "$token" ]; then echo "token = \"$token\""; else echo 'admin_protocol = "PLAINTEXT"'; fi
}

prepare() {
  local disk token=
  # The pod has just got its address. The node's container reads this time, which no change of the clock moves.
  cut -d . -f 1 /proc/uptime >addressed-at
  # A node takes a missing log directory for a disk that is not mounted. Kubernetes starts no pod without its volumes.
  for disk in /var/lib/highwater-disks/*; do
    [ ! -d "$disk" ] || mkdir -p "$disk/data"
  done
  print_config >highwater.toml
  [ ! -d /etc/highwater/tokens ] || print_token_hashes >admin-tokens
  print_client_settings >client.toml
}

# check.sh follows this text, and calls the functions itself.
[ -n "${CHECK_PHASE:-}" ] || prepare
