#!/usr/bin/env bash
# Runs before and after Helm changes the release. The argument says which.
#
#   before: empties the brokers from REPLICAS on, and takes the votes of the nodes that leave. With CHECK, it also
#           demands that each node can stop. If it fails, Helm changes nothing.
#   after:  gives the votes to VOTERS nodes from FIRST_VOTER on, forgets the nodes that left, and sets users and ACLs.
#   apply:  makes the cluster match the files in /declared.
set -euo pipefail

# Dedicated controllers have the ids from this one on.
FIRST_CONTROLLER=1000
# The exit code with which `highwater apply` asks for another try.
MAY_PASS=4
VOTERS_END=$((FIRST_VOTER + VOTERS))

host_of() {
  if (($1 < FIRST_CONTROLLER)); then echo "$POD_PREFIX-$1.$POD_DOMAIN"; else echo "$POD_PREFIX-controller-$1.$POD_DOMAIN"; fi
}

export HIGHWATER_CLIENT_CONFIG=/run/highwater/client.toml
addresses=$(for ((id = 0; id < VOTERS && id < REPLICAS; id++)); do echo "$(host_of "$id"):9094"; done | paste -sd ,)
echo "admin = \"$addresses\"" | tee /run/highwater/open.toml >"$HIGHWATER_CLIENT_CONFIG"
if [ -f /etc/highwater/token ]; then
  echo 'ca = "/etc/highwater/ca.crt"'
  echo "token = \"$(tr -d '\r\n' </etc/highwater/token)\""
fi >>"$HIGHWATER_CLIENT_CONFIG"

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

# Prints the nodes that keep their pods, with the argument 1, or those that leave, with 0.
nodes_that_stay() {
  local id
  while read -r id _; do
    if (((id < REPLICAS || (id >= FIRST_VOTER && id < VOTERS_END)) == $1)); then echo "$id"; fi
  done <<<"$members" | sort -nu
}
staying_nodes() { nodes_that_stay 1; }
leaving_nodes() { nodes_that_stay 0; }

# Adds the missing voters first, so that the quorum never has fewer than it should.
move_votes() {
  local id
  read_members || return
  for ((id = FIRST_VOTER; id < VOTERS_END; id++)); do
    grep -Eq "^$id (voter|leader)" <<<"$members" || highwater quorum add "$id" || return
  done
  while read -r id role; do
    ((id >= FIRST_VOTER && id < VOTERS_END)) || [ "$role" = learner ] || highwater quorum remove "$id" || return
  done <<<"$members"
}

refuse() {
  if [ -n "$emptied" ]; then
    echo "refused to lower replicas to $REPLICAS: $1. No pod was removed." >&2
  else
    echo "refused to change the release: $1. No pod was touched." >&2
  fi
  for id in $emptied; do highwater broker remove "$id" --cancel || true; done
  exit 1
}

refuse_broken() { refuse "$1. Repair the cluster first; if this upgrade is the repair, add --set updates.force=true"; }
refuse_downtime() { refuse "$1. To accept the outage, add --set updates.allowDowntime=true"; }

# The upgrade that protects the admin port finds it open. The token is never sent there.
find_cluster() {
  read_members && return
  [ -f /etc/highwater/token ] && HIGHWATER_CLIENT_CONFIG=/run/highwater/open.toml read_members || return
  HIGHWATER_CLIENT_CONFIG=/run/highwater/open.toml
}

no_broker_is_down() {
  highwater broker list |
    awk -v end="$REPLICAS" '$1 ~ /^[0-9]+$/ && $1 < end && $2 != "alive" { print "broker " $1 " is down"; exit 1 }'
}

# Refuses a broken cluster, unless all pods have been ready with these values before. Such a change is the same as a
# rollback, and a revert in Git must heal as a rollback does.
tolerate_only_return() {
  local template
  for template in $TEMPLATES; do
    [[ " ${PROVEN_TEMPLATES:-} " = *" $template "* ]] || refuse_broken "$1"
  done
  [ -z "${members:-}" ] || [ -z "$(leaving_nodes)" ] || refuse_broken "$1"
  echo "$1, but the pods have worked with these values before"
}

# A lag that has begun in this moment does not count. The guard waits for its end.
is_always_needed() {
  [[ $(highwater broker can-stop "$1" -o json 2>/dev/null) =~ \"causes_downtime\":\ *true ]] && ! highwater broker can-stop "$1"
}

check_nodes() {
  local id
  [ -n "${CHECK:-}" ] || return 0
  retry 10 no_broker_is_down || { tolerate_only_return "a broker is down" && return; }
  for id in $(staying_nodes); do
    highwater broker can-stop "$id" --wait 15s --allow-downtime ||
      { tolerate_only_return "node $id cannot stop now" && return; }
    [ "$CHECK" != strict ] || ! is_always_needed "$id" || refuse_downtime "node $id is always needed"
  done
}

before() {
  emptied=
  highwater help broker can-stop >/dev/null || refuse "this chart needs an image of release 0.5 or later"
  # Argo CD runs this hook before the installation too.
  [ -n "${HAS_FORMED:-}" ] || getent hosts "$POD_PREFIX-nodes" >/dev/null || exit 0
  [ "${CHECK:-} $VOTERS" != "strict 1" ] || refuse_downtime "the only voter would restart"
  [ "${CHECK:-} $NEEDS_ALL_REPLICAS" != "strict true" ] ||
    refuse_downtime "with this min.insync.replicas, writes would stop whenever a broker does"
  if ! retry 6 find_cluster; then
    [ -z "${CHECK:-}" ] || tolerate_only_return "the cluster does not answer"
    # Only a change that keeps all pods can do without the cluster.
    getent hosts "$(host_of "$REPLICAS")" >/dev/null ||
      { ((FIRST_VOTER > 0)) && getent hosts "$(host_of "$VOTERS_END")" >/dev/null; } || exit 0
    retry 30 find_cluster || refuse "pods would leave, but the cluster does not answer"
  fi
  highest=$(cut -d ' ' -f 1 <<<"$members" | sort -n | tail -n 1)
  (((highest >= FIRST_CONTROLLER) == (FIRST_VOTER > 0))) || refuse "controllers.dedicated cannot change"
  emptied=$(leaving_nodes | awk -v end="$FIRST_CONTROLLER" '$1 < end')
  # Drain all of them first, so that no replica moves twice. An interrupted removal may have unregistered one.
  for id in $emptied; do highwater broker drain "$id" || true; done
  for id in $emptied; do
    highwater broker remove "$id" --empty-only --if-exists || refuse "broker $id cannot be emptied"
  done
  # The check comes after the moves, so that a dead broker can be removed.
  check_nodes
  [ -z "$(leaving_nodes)" ] || retry 60 move_votes || refuse "the votes cannot be moved"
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

# A topic that is created before three brokers have registered would get fewer replicas by default.
has_enough_brokers() {
  (($(highwater broker list | grep -Ec '^ *[0-9]+ ') >= (REPLICAS < 3 ? REPLICAS : 3))) && return
  echo "waiting for the brokers to register"
  return 1
}

# Pods start or restart meanwhile, so failures that may pass are repeated. The Job gives up within Helm's default timeout,
# so that Helm prints the reason.
apply() {
  local code deadline
  [ ! -d /secrets ] || APPLY_FLAGS+=' --secrets /secrets'
  retry 1800 has_enough_brokers
  deadline=$((SECONDS + 240))
  while :; do
    code=0
    # shellcheck disable=SC2086 # The flags are words.
    highwater apply -f /declared --name "$SET_NAME" $APPLY_FLAGS || code=$?
    ((code == MAY_PASS && SECONDS < deadline)) || break
    sleep 2
  done
  [ "$code" = 0 ] || echo "the values under apply were not applied. If they need --yes, set apply.allowLoss" >&2
  return "$code"
}

# As process 1 the shell needs a handler for SIGTERM, and it runs one only while it waits for a background job.
trap 'exit 143' TERM
case $1 in
  before) before & ;;
  after) after & ;;
  apply) apply & ;;
esac
wait "$!"
