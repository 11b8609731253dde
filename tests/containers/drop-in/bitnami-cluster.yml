# In the form of files for bitnami/kafka: three nodes that advertise the names of their containers.
x-node: &node
  image: highwater:test
  healthcheck:
    test: [CMD, kafka-topics.sh, --bootstrap-server, "127.0.0.1:9092", --list]
    interval: 1s
    retries: 60

x-environment: &environment
  KAFKA_KRAFT_CLUSTER_ID: aGlnaHdhdGVyLXRlc3QtNA
  KAFKA_CFG_PROCESS_ROLES: controller,broker
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9093,1@kafka-1:9093,2@kafka-2:9093
  KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://:9092
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_CFG_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_CFG_TRANSACTION_STATE_LOG_MIN_ISR: 2

services:
  kafka:
    <<: *node
    environment: {<<: *environment, KAFKA_CFG_NODE_ID: 0}
    volumes: ["data-0:/bitnami/kafka"]
  kafka-1:
    <<: *node
    environment: {<<: *environment, KAFKA_CFG_NODE_ID: 1}
    volumes: ["data-1:/bitnami/kafka"]
  kafka-2:
    <<: *node
    environment: {<<: *environment, KAFKA_CFG_NODE_ID: 2}
    volumes: ["data-2:/bitnami/kafka"]
    command: [/opt/bitnami/scripts/kafka/entrypoint.sh, /opt/bitnami/scripts/kafka/run.sh]

  setup:
    image: highwater:test
    depends_on:
      kafka: {condition: service_healthy}
      kafka-1: {condition: service_healthy}
      kafka-2: {condition: service_healthy}
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        kafka-topics.sh --bootstrap-server kafka:9092 --create --if-not-exists --topic orders --partitions 3 \
          --replication-factor 3
        echo -e 'a book' | kafka-console-producer.sh --bootstrap-server kafka-1:9092 --topic orders

volumes:
  data-0: {}
  data-1: {}
  data-2: {}
