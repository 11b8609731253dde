#!/usr/bin/env bash
# Runs the second compose file. Debian's Prometheus stands in for the image from the registry. Grafana is not run: its
# stand-in only checks that the files are mounted.
# shellcheck source=tests/containers/common.sh
. "$(dirname "$0")/common.sh"
export PROMETHEUS_IMAGE=highwater-test-prometheus GRAFANA_IMAGE=highwater-test-grafana
export PROMETHEUS_PORT=19290 GRAFANA_PORT=19291 RECORDS_PER_SECOND=50
ask() { curl -fsSG "http://127.0.0.1:$PROMETHEUS_PORT/api/v1/$1" --data-urlencode "query=${2:-}"; }

copy_context
docker build -q -t $PROMETHEUS_IMAGE - <<'END'
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends prometheus
USER nobody
CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/tmp/data"]
END
docker build -q -t $GRAFANA_IMAGE - <<'END'
FROM debian:bookworm-slim
USER nobody
STOPSIGNAL SIGKILL
CMD ["sleep", "600"]
END
docker rmi --no-prune highwater:test >/dev/null 2>&1 || true
run_block operate/deploy/compose.md 'share the files'
run_block operate/deploy/compose.md monitoring
until_true 90 "Prometheus scrapes three nodes" prints '"3"\]' ask query 'sum(up{job="highwater"})'
expect '"type":"alerting"' ask rules
until_true 90 "the load is consumed" prints 'billing' ask query '{__name__=~"highwater_.*", group="billing"}'
expect '"order":' highwater consume orders --bootstrap localhost:19092 --from-beginning --max 1
# shellcheck disable=SC2016 # The variable belongs to the container.
expect '"panels"' docker exec highwater-test_grafana_1 sh -c 'cat /etc/grafana/provisioning/*/highwater.yml >/dev/null &&
  cat "$GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"'
run_block operate/deploy/compose.md 'remove'
test -z "$(docker volume ls -q --filter name=^highwater-test)"
