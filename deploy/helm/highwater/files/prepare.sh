#!/usr/bin/env bash
# The init container of a node. Writes its configuration, the hashes of the admin tokens, and the settings for commands.
set -euo pipefail
id=${POD_NAME##*-}
host=$POD_NAME.$POD_DOMAIN
case $POD_IP in *:*) any='[::]' ;; *) any=0.0.0.0 ;; esac
cd /run/highwater

# A node takes a missing log directory for a disk that is not mounted. Kubernetes starts no pod without its volumes.
for disk in /var/lib/highwater-disks/*; do
  [ ! -d "$disk" ] || mkdir -p "$disk/data"
done

# Repeats a lookup for two minutes. Roles and load balancers may be created after the pod.
look_up() {
  until highwater kubernetes "$@"; do
    [ "$SECONDS" -lt 120 ] || return 1
    sleep 2
  done
}

# Arguments: the listener's key, its port, and its advertised address if that is not the pod's own.
listener() {
  echo "$1.bind = \"$any:$2\""
  echo "$1.advertised = \"${3:-$host:$2}\""
}

{
  echo "node_id = $id"
  listener listeners.internal 9092
  listener cluster_listener 9093
  listener admin_listener 9094
  listener replica_listener 9095
  # These keys are not in shared.toml, because a pod of an earlier release may still read that, and would refuse them.
  if [ -n "${SCHEMA_PROTOCOL:-}" ]; then
    listener schema_listener 8081
    echo "schema_listener.protocol = \"$SCHEMA_PROTOCOL\""
    [ -z "${SCHEMA_CLIENT_AUTH:-}" ] || echo "schema_listener.client_auth = \"$SCHEMA_CLIENT_AUTH\""
  fi
  if [ -n "${RACK_LABEL:-}" ]; then
    rack=$(look_up node-label "$NODE_NAME" "$RACK_LABEL")
    echo "rack = \"$rack\""
  fi
  if [ -n "${EXTERNAL_SERVICE:-}" ]; then
    flags=(--node "$NODE_NAME")
    [ -z "${EXTERNAL_HOST:-}" ] || flags+=(--host "${EXTERNAL_HOST//'{id}'/$id}")
    address=$(look_up service-address "$EXTERNAL_SERVICE" "${flags[@]}")
    listener listeners.external 9096 "$address"
  fi
  cat /etc/highwater/chart/shared.toml
} >highwater.toml

printf 'admin = "%s:9094"\nbootstrap = "%s:9092"\n' "$host" "$host" >client.toml
if grep -q '^tls.ca ' highwater.toml; then
  echo 'ca = "/etc/highwater/tls/ca.crt"' >>client.toml
fi
if [ ! -d /etc/highwater/tokens ]; then
  echo 'admin_protocol = "PLAINTEXT"' >>client.toml
  exit
fi

: >admin-tokens
# The admin's token comes last, so that commands get it.
for key in viewer records operator admin; do
  file=/etc/highwater/tokens/$key
  [ -f "$file" ] || [ "$key" = admin ] || continue
  token=$(tr -d '\r\n' <"$file") || token=
  if [[ ! $token =~ ^[A-Za-z0-9._~+/=-]{16,}$ ]]; then
    echo "the key $key in the Secret of admin.tokenSecretName must hold a token of 16 or more letters and digits;" \
      "make one with: openssl rand -hex 24" >&2
    exit 1
  fi
  echo "$key ${key/records/viewer+records} sha256:$(printf %s "$token" | sha256sum | cut -d ' ' -f 1)" >>admin-tokens
done
echo "token = \"$token\"" >>client.toml
