#!/usr/bin/env bash
# Plays the README's story with the tests' binary in the image. A client on the host writes before and after the kill,
# and reads every record back.
# shellcheck source=tests/containers/story.sh
. "$(dirname "$0")/story.sh"
bootstrap=localhost:19092,localhost:29092,localhost:$NODE_3_KAFKA_PORT

copy_context
start_the_containers
first=$(docker compose ps -q highwater-1)
expect '^highwater$' docker exec "$first" id -un
expect 'Apache License' docker exec "$first" cat /usr/share/doc/highwater/LICENSE
test "$(docker port "$first" 9094)" = 127.0.0.1:19094
expect '<title>.*Highwater' curl -fsSL http://localhost:19094/
expect '"id":1' curl -fsS -H 'Content-Type: application/json' -d '{"schema": "\"int\""}' http://localhost:18081/subjects/a/versions
expect '"int"' curl -fsS http://localhost:18083/schemas/ids/1/schema

expect 'create topic payments: 6 partitions' run_block operate/deploy/compose.md apply
expect 'create topic refunds' run_block operate/deploy/compose.md 'apply another file'
highwater topic create events --partitions 6 --replication-factor 3 --admin localhost:19094
expect '^events$' docker exec "$first" /opt/kafka/bin/kafka-topics.sh --bootstrap-server highwater-2:9092 --list
seq 1 2000 | kcat -P -b "$bootstrap" -t events -X acks=all
kill_the_leader
seq 2001 3000 | kcat -P -b "$(cut -d , --complement -f "$leader" <<<"$bootstrap")" -t events -X acks=all
bring_the_node_back
kcat -C -b "$bootstrap" -t events -o beginning -e -q | sort -n >"$work/consumed"
seq 1 3000 | cmp - "$work/consumed"
echo "3000 of 3000 records consumed after docker kill"
# Docker kills containers that still run after this timeout. A clean stop takes much less.
docker compose stop --timeout 25
test "$(docker inspect -f '{{.State.ExitCode}}' "$first")" = 0
remove_the_containers
