# Three nodes that replicate. From the repository's root:
#
#   docker compose -f deploy/docker-compose.yml up -d --build
#
# The console is at http://localhost:19094 (29094, 39094). These admin ports also serve gRPC and /metrics. They ask for
# no login, so they are published on loopback only; ADMIN_IP=0.0.0.0 opens them to the network.
#
# From the host: Kafka at localhost:19092,localhost:29092,localhost:39092.
# From other containers on the network deploy_highwater: highwater-1:9092,highwater-2:9092,highwater-3:9092.
# The schema registry is at http://localhost:18081 (18082, 18083), and for containers at http://highwater-1:8081.
# `docker compose -f deploy/docker-compose.yml run --rm apply` makes the cluster match the files in deploy/declared, or
# the file or directory in the variable APPLY.
# Nodes find each other by name each time they connect, so addresses may change at every restart.
#
# Linux also gives ports above 32767 to outgoing connections. If node 3 fails with "address already in use", try again
# after a minute, or choose lower ports with the variables NODE_3_KAFKA_PORT and NODE_3_ADMIN_PORT.

x-node: &node
  image: highwater:${HIGHWATER_TAG:-latest}
  # No registry has this image.
  pull_policy: never
  restart: unless-stopped
  # A clean stop hands over every leader first.
  stop_grace_period: 30s
  networks: [highwater]
  healthcheck:
    test: ["CMD", "/usr/local/bin/highwater", "cluster", "ready", "--admin", "127.0.0.1:9094"]
    interval: 2s
    timeout: 5s
    retries: 30

x-environment: &environment
  HIGHWATER_CONTROLLERS: 1@highwater-1:9093,2@highwater-2:9093,3@highwater-3:9093
  HIGHWATER_LISTENERS_INTERNAL_BIND: 0.0.0.0:9092
  HIGHWATER_LISTENERS_HOST_BIND: 0.0.0.0:19092
  HIGHWATER_CLUSTER_LISTENER_BIND: 0.0.0.0:9093
  HIGHWATER_ADMIN_LISTENER_BIND: 0.0.0.0:9094
  HIGHWATER_REPLICA_LISTENER_BIND: 0.0.0.0:9095
  HIGHWATER_SCHEMA_LISTENER_BIND: 0.0.0.0:8081

services:
  highwater-1:
    <<: *node
    # Builds the image for all nodes. Several builds of one tag can fail with "image already exists".
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args:
        BINARY_STAGE: ${BINARY_STAGE:-build}
    hostname: highwater-1
    environment:
      <<: *environment
      HIGHWATER_NODE_ID: "1"
      HIGHWATER_LISTENERS_INTERNAL_ADVERTISED: highwater-1:9092
      HIGHWATER_LISTENERS_HOST_ADVERTISED: localhost:19092
      HIGHWATER_CLUSTER_LISTENER_ADVERTISED: highwater-1:9093
      HIGHWATER_ADMIN_LISTENER_ADVERTISED: highwater-1:9094
      HIGHWATER_REPLICA_LISTENER_ADVERTISED: highwater-1:9095
    ports:
      - "19092:19092"
      - "${ADMIN_IP:-127.0.0.1}:19094:9094"
      - "${ADMIN_IP:-127.0.0.1}:18081:8081"
    volumes: ["highwater-1:/var/lib/highwater"]

  highwater-2:
    <<: *node
    hostname: highwater-2
    environment:
      <<: *environment
      HIGHWATER_NODE_ID: "2"
      HIGHWATER_LISTENERS_HOST_BIND: 0.0.0.0:29092
      HIGHWATER_LISTENERS_INTERNAL_ADVERTISED: highwater-2:9092
      HIGHWATER_LISTENERS_HOST_ADVERTISED: localhost:29092
      HIGHWATER_CLUSTER_LISTENER_ADVERTISED: highwater-2:9093
      HIGHWATER_ADMIN_LISTENER_ADVERTISED: highwater-2:9094
      HIGHWATER_REPLICA_LISTENER_ADVERTISED: highwater-2:9095
    ports:
      - "29092:29092"
      - "${ADMIN_IP:-127.0.0.1}:29094:9094"
      - "${ADMIN_IP:-127.0.0.1}:18082:8081"
    volumes: ["highwater-2:/var/lib/highwater"]

  highwater-3:
    <<: *node
    hostname: highwater-3
    environment:
      <<: *environment
      HIGHWATER_NODE_ID: "3"
      HIGHWATER_LISTENERS_HOST_BIND: 0.0.0.0:39092
      HIGHWATER_LISTENERS_INTERNAL_ADVERTISED: highwater-3:9092
      HIGHWATER_LISTENERS_HOST_ADVERTISED: localhost:${NODE_3_KAFKA_PORT:-39092}
      HIGHWATER_CLUSTER_LISTENER_ADVERTISED: highwater-3:9093
      HIGHWATER_ADMIN_LISTENER_ADVERTISED: highwater-3:9094
      HIGHWATER_REPLICA_LISTENER_ADVERTISED: highwater-3:9095
    ports:
      - "${NODE_3_KAFKA_PORT:-39092}:39092"
      - "${ADMIN_IP:-127.0.0.1}:${NODE_3_ADMIN_PORT:-39094}:9094"
      - "${ADMIN_IP:-127.0.0.1}:18083:8081"
    volumes: ["highwater-3:/var/lib/highwater"]

  # Runs only on request. Arguments behind the service's name, such as --diff, go to `highwater apply`.
  apply:
    image: highwater:${HIGHWATER_TAG:-latest}
    pull_policy: never
    profiles: [apply]
    networks: [highwater]
    # A topic that is created before all brokers have started would get fewer replicas by default.
    depends_on:
      highwater-1: {condition: service_healthy}
      highwater-2: {condition: service_healthy}
      highwater-3: {condition: service_healthy}
    # Files with passwords are readable only by their owner.
    user: root
    entrypoint: ["/usr/local/bin/highwater", "apply", "--file", "/declared"]
    healthcheck: {disable: true}
    environment:
      HIGHWATER_ADMIN: highwater-1:9094,highwater-2:9094,highwater-3:9094
    volumes:
      - {type: bind, source: "${APPLY:-./declared}", target: /declared, read_only: true}

networks:
  highwater: {}

volumes:
  highwater-1: {}
  highwater-2: {}
  highwater-3: {}
