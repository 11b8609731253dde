#!/usr/bin/env bash
# Runs the image without any setting, and prints how long it takes to be ready.
# shellcheck source=tests/containers/common.sh
. "$(dirname "$0")/common.sh"
node='highwater-test-broker'

build_image
expect 'a book' run_block operate/deploy/compose.md 'one node'
expect '^Uid:\s10001\s' docker exec $node cat /proc/1/status
expect '^Crate: tokio ' docker exec $node cat /usr/share/doc/highwater/THIRD-PARTY-LICENSES
expect '^highwater$' docker exec $node cat /proc/1/comm
ln -s "$highwater" "$work/bin/kafka-topics"
expect '^orders$' kafka-topics --list --bootstrap-server "$(docker port $node 9092)"
expect '^localhost:9092 \(id: 1 rack: null\) -> \($' docker exec $node kafka-broker-api-versions --bootstrap-server :9092
expect '<title>.*Highwater' curl -fsSL "http://$(docker port $node 9094)/"

milliseconds() { date -d "$1" +%s%3N; }
began=$(milliseconds "$(docker inspect -f '{{.State.StartedAt}}' $node)")
ready=$(milliseconds "$(docker logs -t $node 2>&1 | sed -n '/Kafka Server started/s/ .*//p')")
echo "ready $((ready - began)) ms after the container started"

docker stop $node >/dev/null
test "$(docker inspect -f '{{.State.ExitCode}}' $node)" = 0
docker start $node >/dev/null
expect 'a book' docker exec $node highwater consume orders --from-beginning --until-end

start_with() { # OPTION…
  docker run -d --name $node "$@" highwater:test >/dev/null
  until_true 60 "the node is ready" prints 'is ready' docker exec $node highwater cluster ready
}
write() { docker exec -i $node sh -ec 'highwater topic create orders; highwater produce orders' <<<"$1" >&2; }
holds() { expect "^$1\$" docker exec $node highwater consume orders --from-beginning --until-end; }

# A new container finds the data in the one volume that the user has named.
for mount in /var/lib/highwater /var/lib/kafka{,/data} /bitnami/kafka /tmp/kraft-combined-logs /tmp/kafka-logs; do
  remove_all
  start_with -v "highwater-test-data:$mount"
  write "$mount"
  docker rm -fv $node >/dev/null
  start_with -v "highwater-test-data:$mount"
  holds "$mount"
done

# Data that lies in one of the image's own volumes stays in use, and can be moved.
for unnamed in /var/lib/kafka/data /var/lib/highwater; do
  remove_all
  start_with --user 1000 -e KAFKA_LOG_DIRS=$unnamed -v highwater-test-data:/bitnami
  expect "WARNING: .* $unnamed, .* belongs in /bitnami/kafka/data" docker logs $node
  write 'an old book'
  docker stop $node >/dev/null
  docker rename $node highwater-test-before
  start_with --user 1000 --volumes-from highwater-test-before
  holds 'an old book'
  move=(docker run --rm --volumes-from "$node" highwater:test /usr/local/lib/highwater/move-data)
  expect 'still runs' "${move[@]}"
  docker stop $node >/dev/null
  expect 'with --user 1000' "${move[@]}"
  expect 'certs is a mount of its own' docker run --rm --volumes-from $node --user 1000 \
    -v highwater-test-certs:$unnamed/certs highwater:test /usr/local/lib/highwater/move-data
  docker run --rm --volumes-from $node --user 0 highwater:test rmdir $unnamed/certs
  expect 'now in /bitnami/kafka/data' run_block operate/deploy/compose.md 'move the data'
  docker rm -fv $node >/dev/null
  start_with --user 1000 -v highwater-test-data:/bitnami
  holds 'an old book'
done

# The container from before begins a second node in the emptied volume. No later one may guess between the two.
docker rm -fv $node >/dev/null
docker start highwater-test-before >/dev/null
until_true 60 "the second node is ready" prints 'is ready' docker exec highwater-test-before highwater cluster ready
expect 'Name the right one' timeout 60 docker run --name $node --volumes-from highwater-test-before highwater:test

run() { docker run --rm --name highwater-test-run "$@"; }
expect '^highwater [0-9]' run highwater:test --version
expect 'Usage: highwater topic' run highwater:test topic --help
expect '^words$' run highwater:test sh -c 'echo -e words'
expect "unrecognized subcommand 'tpoic'" run highwater:test tpoic
mkdir -m 755 "$work/foreign"
chown 1000 "$work/foreign"
expect 'user: "1000"' run -v "$work/foreign:/var/lib/kafka/data" highwater:test
docker run -d --name highwater-test-user --user 1000 --read-only -v "$work/foreign:/var/lib/kafka/data" highwater:test >/dev/null
until_true 60 "a node of another user is ready" prints 'is ready' docker exec highwater-test-user highwater cluster ready
test -e "$work/foreign/meta.json"
