# shellcheck shell=bash
# Sourced in place of common.sh by the scripts that play the README's story of three containers. Their second argument
# is the directory into which .ci/tools installs.
# shellcheck source=tests/containers/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
tools=$(realpath "$2")
PATH=$PATH:$tools/grpcurl/bin
# The README's commands set this to the node that they kill.
leader=

# Runs a block of the README unchanged. Its variables and its directory stay, as in a reader's shell.
readme() { # NAME
  local - commands
  commands=$(block ../README.md "$1")
  set +o pipefail
  eval "$commands" </dev/null
}

start_the_containers() {
  # A first start finds no image.
  docker rmi --no-prune highwater:test >/dev/null 2>&1 || true
  cd "$work/context" || return
  readme 'start the containers'
  until_true 90 "three healthy nodes" healthy 3
}

kill_the_leader() {
  readme 'kill the leader'
  until_true 60 "the killed node loses its leadership" \
    prints "leader of orders-0 elected: $leader → [123] .*leader fenced" readme 'watch the election'
  cat "$work/printed"
  readme 'ask for the state' >"$work/state"
  expect "\"leader\":[^$leader],.*\"isr\":\[[^$leader],[^$leader]\]" tr -d ' \n' <"$work/state"
  expect '^a book$' cat "$work/state"
}

bring_the_node_back() {
  readme 'bring the node back'
  until_true 90 "the killed node is healthy again" healthy 3
  until_true 60 "the killed node is in sync" prints 'under-replicated 0' highwater cluster status --admin localhost:19094
}

remove_the_containers() {
  readme 'remove the containers'
  test -z "$(docker volume ls -q --filter name=^highwater-test)"
}
