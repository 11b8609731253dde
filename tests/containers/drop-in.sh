#!/usr/bin/env bash
# Runs the files of drop-in/. Each set-up container writes one record to a topic of three partitions. The record must
# still be there after the containers were replaced, with only the file's own volumes kept.
# shellcheck source=tests/containers/common.sh
. "$(dirname "$0")/common.sh"
compose() { docker-compose -f "$file" "$@"; }

start() {
  compose up -d
  test "$(timeout 120 docker wait "$(compose ps -q setup)")" = 0
  until_true 90 "healthy nodes" healthy "$nodes"
}

check() { # NAME NODES ADDRESS
  local nodes=$2 address=$3
  file=$root/tests/containers/drop-in/$1.yml
  start
  expect "PartitionCount: 3\sReplicationFactor: $nodes" \
    compose exec -T kafka kafka-topics --bootstrap-server "$address" --describe --topic orders
  if grep -q 19292 "$file"; then expect '^a book$' timeout 60 kcat -C -b localhost:19292 -t orders -e -q; fi
  compose down --timeout 25
  start
  expect 'Processed a total of 2 messages' compose exec -T kafka kafka-console-consumer.sh --bootstrap-server "$address" \
    --topic orders --from-beginning --max-messages 2 --timeout-ms 30000
  remove_all
  echo "${file##*/} works"
}

build_image
check apache 1 kafka:29092
check confluent 3 kafka:19092
check bitnami 1 kafka:9092
check bitnami-cluster 3 kafka:9092
