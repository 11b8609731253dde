# In the form of files for apache/kafka: one node, a listener for the host, and a set-up container.
services:
  kafka:
    image: highwater:test
    hostname: kafka
    ports: ["127.0.0.1:19292:9092"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://kafka:29092,CONTROLLER://kafka:29093,PLAINTEXT_HOST://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:19292
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
      KAFKA_HEAP_OPTS: -Xms256m -Xmx256m
      CLUSTER_ID: aGlnaHdhdGVyLXRlc3QtMQ
    volumes: ["data:/tmp/kraft-combined-logs"]
    healthcheck:
      test:
        - CMD-SHELL
        - >-
          /opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9092 > /dev/null 2>&1 &&
          /opt/kafka/bin/kafka-cluster.sh cluster-id --bootstrap-server localhost:9092 || exit 1
      interval: 1s
      retries: 60

  setup:
    image: highwater:test
    depends_on:
      kafka: {condition: service_healthy}
    working_dir: /opt/kafka/bin
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        ./kafka-topics.sh --bootstrap-server kafka:29092 --create --if-not-exists --topic orders --partitions 3
        echo 'a book' | ./kafka-console-producer.sh --bootstrap-server kafka:29092 --topic orders

volumes:
  data: {}
