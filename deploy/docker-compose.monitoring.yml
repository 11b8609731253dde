# Adds Prometheus, Grafana and a load to the three nodes. From the repository's root:
#
#   docker compose -f deploy/docker-compose.yml -f deploy/docker-compose.monitoring.yml up -d --build
#
# Grafana is at http://localhost:3000 and Prometheus at http://localhost:9090. Neither asks for a login, so they are
# published like the admin ports.

services:
  # Compose 1.29 takes the services of merged files in any order, and would look for the image before it is built.
  highwater-2:
    depends_on: [highwater-1]
  highwater-3:
    depends_on: [highwater-1]

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    restart: unless-stopped
    networks: [highwater]
    ports: ["${ADMIN_IP:-127.0.0.1}:${PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - ./monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro

  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.1.0}
    restart: unless-stopped
    networks: [highwater]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/highwater.json
    ports: ["${ADMIN_IP:-127.0.0.1}:${GRAFANA_PORT:-3000}:3000"]
    volumes:
      - ./monitoring/grafana-datasource.yml:/etc/grafana/provisioning/datasources/highwater.yml:ro
      - ./monitoring/grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/highwater.yml:ro
      - ./grafana/highwater.json:/etc/grafana/dashboards/highwater.json:ro

  load:
    image: highwater:${HIGHWATER_TAG:-latest}
    pull_policy: never
    restart: unless-stopped
    init: true
    depends_on: [highwater-1, highwater-2, highwater-3]
    networks: [highwater]
    environment:
      HIGHWATER_BOOTSTRAP: highwater-1:9092,highwater-2:9092,highwater-3:9092
      RECORDS_PER_SECOND: ${RECORDS_PER_SECOND:-500}
    volumes: ["./monitoring/load:/load:ro"]
    command: [bash, /load]
