#!/usr/bin/env bash
# Runs before and after Helm changes the release. The argument says which.
#
#   before: empties the brokers from REPLICAS on, and takes their votes. If it fails, Helm changes nothing.
#   after:  gives the votes to the first VOTERS nodes, forgets the nodes that left, and sets users and ACLs.
set -euo pipefail

host_of() { echo "$POD_PREFIX-$1.$POD_DOMAIN"; }

export HIGHWATER_CLIENT_CONFIG=/run/highwater/client.toml
{
  echo "admin = \"$(for ((id = 0; id < VOTERS; id++)); do echo "$(host_of "$id"):9094"; done | paste -sd ,)\""
  if [ -f /etc/highwater/token ]; then
    echo 'ca = "/etc/highwater/ca.crt"'
    echo "token = \"$(tr -d '\r\n' </etc/highwater/token)\""
  fi
} >"$HIGHWATER_CLIENT_CONFIG"

# Repeats a command, because pods restart meanwhile. Arguments: the seconds to keep trying, and the command.
retry() {
  local deadline=$((SECONDS + $1))
  until "${@:2}"; do
    [ "$SECONDS" -lt "$deadline" ] || return 1
    sleep 2
  done
}

# Sets `members` to a line "ID ROLE" for each node of this release. Nodes that joined from elsewhere are left alone.
read_members() {
  members=$(highwater quorum describe |
    awk -v domain=".$POD_DOMAIN:" '$1 ~ /^[0-9]+$/ && index($0, domain) { print $1, $2 }')
}

leaving_nodes() { awk -v first="$REPLICAS" '$1 >= first { print $1 }' <<<"$members" | sort -nu; }

# Adds the missing voters first, so that the quorum never has fewer than it should.
move_votes() {
  local id
  read_members || return
  for ((id = 0; id < VOTERS; id++)); do
    grep -Eq "^$id (voter|leader)" <<<"$members" || highwater quorum add "$id" || return
  done
  while read -r id role; do
    [ "$id" -lt "$VOTERS" ] || [ "$role" = learner ] || highwater quorum remove "$id" || return
  done <<<"$members"
}

refuse() {
  echo "refused to lower replicas to $REPLICAS: $1. No pod was removed." >&2
  for id in $leaving; do highwater broker remove "$id" --cancel || true; done
  exit 1
}

before() {
  leaving=
  if ! retry 6 read_members; then
    # An upgrade that keeps all pods may be the one that repairs the cluster.
    getent hosts "$(host_of "$REPLICAS")" >/dev/null || exit 0
    retry 30 read_members || refuse "the cluster does not answer"
  fi
  leaving=$(leaving_nodes)
  [ -n "$leaving" ] || exit 0
  # Drain all of them first, so that no replica moves twice. An interrupted removal may have unregistered one.
  for id in $leaving; do highwater broker drain "$id" || true; done
  for id in $leaving; do
    highwater broker remove "$id" --empty-only --if-exists || refuse "broker $id cannot be emptied"
  done
  retry 60 move_votes || refuse "the votes cannot be moved"
}

set_password() { highwater user create "${1##*/}" --replace --password-stdin <"$1"; }
add_acls() { highwater acl add - <<<"$ACLS"; }

after() {
  retry 1800 move_votes
  for id in $(leaving_nodes); do
    retry 120 highwater broker remove "$id" --if-exists
  done
  for file in /etc/highwater/users/*; do
    [ ! -f "$file" ] || retry 60 set_password "$file"
  done
  [ -z "$ACLS" ] || retry 60 add_acls
}

# As process 1 the shell needs a handler for SIGTERM, and it runs one only while it waits for a background job.
trap 'exit 143' TERM
case $1 in
  before) before & ;;
  after) after & ;;
esac
wait "$!"
