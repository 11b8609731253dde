# In the form of files for confluentinc/cp-kafka: three nodes with three kinds of health check, and no KAFKA_LOG_DIRS.
x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: INTERNAL://0.0.0.0:19092,CONTROLLER://0.0.0.0:9093,EXTERNAL://0.0.0.0:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_JMX_PORT: 9101
  KAFKA_JMX_HOSTNAME: localhost
  KAFKA_LOG4J_ROOT_LOGLEVEL: WARN
  KAFKA_LOG4J_LOGGERS: kafka.controller=INFO,state.change.logger=INFO
  KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE: "false"
  CLUSTER_ID: aGlnaHdhdGVyLXRlc3QtMg

services:
  kafka:
    image: highwater:test
    ports: ["127.0.0.1:19292:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka:19092,EXTERNAL://localhost:19292
    volumes: ["data-1:/var/lib/kafka/data"]
    healthcheck: {test: nc -z localhost 9092 || exit -1, interval: 1s, retries: 60}

  kafka-2:
    image: highwater:test
    ports: ["127.0.0.1:19293:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka-2:19092,EXTERNAL://localhost:19293
    volumes: ["data-2:/var/lib/kafka/data"]
    healthcheck: {test: "echo > /dev/tcp/localhost/9092", interval: 1s, retries: 60}

  kafka-3:
    image: highwater:test
    ports: ["127.0.0.1:19294:9092"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka-3:19092,EXTERNAL://localhost:19294
    volumes: ["data-3:/var/lib/kafka/data"]
    # The steps with which files ran KRaft before the image supported it.
    command:
      - bash
      - -ec
      - |
        sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
        echo "kafka-storage format --ignore-formatted -t $$(kafka-storage random-uuid) -c /etc/kafka/kafka.properties" \
          >> /etc/confluent/docker/ensure
        exec /etc/confluent/docker/run
    healthcheck:
      test: [CMD, kafka-broker-api-versions, --bootstrap-server=kafka-3:19092]
      interval: 1s
      retries: 60

  setup:
    image: highwater:test
    depends_on: [kafka, kafka-2, kafka-3]
    environment:
      KAFKA_BROKER_ID: ignored
      KAFKA_ZOOKEEPER_CONNECT: ignored
    command: >-
      bash -c 'cub kafka-ready -b kafka:19092 3 60 &&
      kafka-topics --create --if-not-exists --topic orders --partitions 3 --replication-factor 3
      --bootstrap-server kafka:19092 &&
      echo a book | /usr/bin/kafka-console-producer --broker-list kafka-2:19092 --topic orders'

volumes:
  data-1: {}
  data-2: {}
  data-3: {}
