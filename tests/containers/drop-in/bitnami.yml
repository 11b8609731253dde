# In the form of files for bitnami/kafka: node 0, a listener on Highwater's usual admin port, and a volume at /bitnami.
services:
  kafka:
    image: highwater:test
    ports: ["127.0.0.1:19292:9094"]
    environment:
      - KAFKA_ENABLE_KRAFT=yes
      - ALLOW_PLAINTEXT_LISTENER=yes
      - BITNAMI_DEBUG=true
      - KAFKA_KRAFT_CLUSTER_ID=aGlnaHdhdGVyLXRlc3QtMw
      - KAFKA_CFG_NODE_ID=0
      - KAFKA_CFG_PROCESS_ROLES=controller,broker
      - KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093
      - KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094
      - KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092,EXTERNAL://localhost:19292
      - KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT
      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CFG_INTER_BROKER_LISTENER_NAME=PLAINTEXT
      - KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE=true
      - KAFKA_CFG_NUM_PARTITIONS=3
    volumes: ["data:/bitnami"]
    healthcheck:
      test: kafka-topics.sh --list --bootstrap-server localhost:9092 || exit 1
      interval: 1s
      retries: 60

  # It starts beside the broker, and relies on the tool's waiting and on automatic creation of the topic.
  setup:
    image: highwater:test
    depends_on: [kafka]
    command:
      - /bin/bash
      - -c
      - /opt/bitnami/kafka/bin/kafka-console-producer.sh --bootstrap-server kafka:9092 --topic orders <<< 'a book'

volumes:
  data: {}
