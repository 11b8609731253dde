#!/usr/bin/env bash
# Runs all stages of the Dockerfile with each builder, and the README's story with the current Compose. A stand-in for
# cargo copies the tests' binary, so nothing is compiled.
# shellcheck source=tests/containers/story.sh
. "$(dirname "$0")/story.sh"
unset BINARY_STAGE COMPOSE_DOCKER_CLI_BUILD

mkdir "$work/cargo"
strip -o "$work/cargo/compiled" "$highwater"
docker build -q -t highwater-test-cargo -f - "$work/cargo" <<'END'
FROM debian:bookworm-slim
COPY compiled /
RUN printf '#!/bin/sh\ninstall -D /compiled target/release/highwater\n' >/bin/cargo \
 && printf '#!/bin/sh\ncp "$3" "$2"\n' >/bin/strip && printf '#!/bin/sh\n' >/bin/python3 \
 && chmod +x /bin/cargo /bin/strip /bin/python3
END
clone .
cd "$work/context"
sed -i -E 's/^FROM rust:\S+/FROM highwater-test-cargo/' deploy/Dockerfile

for DOCKER_BUILDKIT in 0 1; do
  echo "Compose 1.29 with DOCKER_BUILDKIT=$DOCKER_BUILDKIT"
  docker rmi --no-prune highwater:test >/dev/null 2>&1 || true
  run_block operate/deploy/compose.md 'three nodes'
  until_true 90 "three healthy nodes" healthy 3
  remove_all
done
unset DOCKER_BUILDKIT

echo "the current Compose gives no warning, builds the tag once, and keeps the released names"
export DOCKER_CONFIG=$work/docker
mkdir -p "$DOCKER_CONFIG/cli-plugins"
# Compose refuses the buildx of conda-forge, which reports no version. Without buildx it uses the legacy builder.
ln -s "$tools/docker/bin/docker-compose" "$DOCKER_CONFIG/cli-plugins"
ln -sf "$tools/docker/bin/docker" "$work/bin"
env -u COMPOSE_PROJECT_NAME docker compose -f deploy/docker-compose.yml -f deploy/docker-compose.monitoring.yml config \
  >"$work/config" 2>"$work/warnings"
diff /dev/null "$work/warnings"
expect '^1$' grep -c ' build:$' "$work/config"
for name in deploy_highwater{,-1,-2,-3}; do expect "name: $name\$" cat "$work/config"; done
start_the_containers
kill_the_leader
bring_the_node_back

echo "an upgrade replaces one container"
borrowed_tag=highwater:test-next
docker tag highwater:test $borrowed_tag
upgrade=$(block operate/upgrades.md 'replace a container' | sed -E 's/deploy_/highwater-test_/; s/[0-9]+\.[0-9]+\.[0-9]+/test-next/')
(cd .. && bash -euc "$upgrade")
until_true 90 "three healthy nodes" healthy 3
test "$(docker ps --format '{{.Image}}' | grep -cx $borrowed_tag)" = 1
remove_the_containers
