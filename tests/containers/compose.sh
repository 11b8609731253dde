#!/usr/bin/env bash
# Starts the docker-compose cluster, kills a node while records are produced, and reads every record back.
# shellcheck source=tests/containers/common.sh
. "$(dirname "$0")/common.sh"
compose() { docker-compose -f "$work/context/deploy/docker-compose.yml" "$@"; }
bootstrap=localhost:19092,localhost:29092,localhost:$NODE_3_KAFKA_PORT

copy_context
run_block deploy/compose.md 'three nodes'
until_true 60 "three healthy nodes" healthy 3
first=$(compose ps -q highwater-1)
expect '^highwater$' docker exec "$first" id -un
test "$(docker port "$first" 9094)" = 127.0.0.1:19094
expect '<title>.*Highwater' curl -fsSL http://localhost:19094/
expect '"id":1' curl -fsS -H 'Content-Type: application/json' -d '{"schema": "\"int\""}' http://localhost:18081/subjects/a/versions
expect '"int"' curl -fsS http://localhost:18083/schemas/ids/1/schema

highwater topic create events --partitions 6 --replication-factor 3 --admin localhost:19094
expect '^events$' docker exec "$first" /opt/kafka/bin/kafka-topics.sh --bootstrap-server highwater-2:9092 --list
seq 1 2000 | kcat -P -b "$bootstrap" -t events -X acks=all
timeout 60 highwater cluster watch --admin localhost:29094 -o json >"$work/watch" 2>&1 9>&- &
watch=$!
victim=$(compose ps -q highwater-3)
asked=$(date +%s%3N)
docker kill "$victim" >/dev/null
killed=$(date +%s%3N)
until_true 30 "the election is seen over gRPC" grep -qi 'leader.*elected' "$work/watch"
seen=$(date +%s%3N)
kill $watch 2>/dev/null || true
elections=$(grep -ci 'leader.*elected' "$work/watch")
echo "elections seen: $elections, $((seen - killed)) ms after docker kill, which took $((killed - asked)) ms"
seq 2001 3000 | kcat -P -b localhost:19092,localhost:29092 -t events -X acks=all
docker start "$victim" >/dev/null
until_true 60 "the killed node is healthy again" healthy 3
kcat -C -b "$bootstrap" -t events -o beginning -e -q | sort -n >"$work/consumed"
seq 1 3000 | cmp - "$work/consumed"
echo "3000 of 3000 records consumed after docker kill"
# Docker kills containers that still run after this timeout. A clean stop takes much less.
compose stop --timeout 25
test "$(docker inspect -f '{{.State.ExitCode}}' "$first")" = 0
echo "stopped cleanly"
