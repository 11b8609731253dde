#!/usr/bin/env bash
# Builds the packages, and follows docs/install.md and docs/deploy/systemd.md on machines that are containers.
# shellcheck disable=SC2016 # The commands in single quotes run in the containers.
# shellcheck source=tests/containers/common.sh
. "$(dirname "$0")/common.sh"
hosts=(host-a host-b host-c)

on() { docker exec -w /root "highwater-test-$1" timeout 120 bash -euc "$2"; }
property() { on "$1" "systemctl show --value --property $2 highwater"; }
boot() {
  docker run -d --name "highwater-test-$1" --hostname "$1" --network highwater-test --network-alias "$1" \
    --cap-add SYS_ADMIN --security-opt apparmor=unconfined --cgroupns private --tmpfs /run --tmpfs /run/lock \
    highwater-test-systemd >/dev/null
  until_true 60 "systemd runs on $1" prints '^(running|degraded)' on "$1" 'systemctl is-system-running'
  docker cp "$work/packages/." "highwater-test-$1:/root"
}

(cd "$root" && bash -euc "$(block install.md 'build the packages') '$highwater' '$work/packages'")
docker build -q -t highwater-test-systemd - <"$root/tests/containers/systemd.Dockerfile" >/dev/null
docker network create highwater-test >/dev/null

boot single
on single "$(block install.md 'install the tarball')"
on single "$(block deploy/systemd.md 'one node')"
on single 'man -w highwater-serve && bash -n /usr/local/share/bash-completion/completions/highwater'
on single 'cd /usr/local/share/highwater && test -s prometheus/alerts.yml && test -s grafana/highwater.json'
on single 'systemd-analyze verify highwater.service && systemd-analyze security --threshold=20 highwater | tail -n 1'
echo "a second disk needs the permission, and a wrong config is not retried"
on single "$(block deploy/systemd.md 'another disk')"
on single 'echo HIGHWATER_LOG_DIRS=/var/lib/highwater,/mnt/disk-2/highwater >/etc/default/highwater
  systemctl restart highwater
  test -n "$(ls /mnt/disk-2/highwater)"
  echo "nonsense = 1" >/etc/highwater/highwater.toml && ! systemctl restart highwater'
test "$(property single ActiveState) $(property single ExecMainStatus)" = 'failed 2'
docker rm -f highwater-test-single >/dev/null

for host in "${hosts[@]}"; do
  boot "$host"
  expect 'Usage|SYNOPSIS' on "$host" "$(block install.md 'install the deb')"
  test "$(property "$host" ActiveState)" = inactive
done
on host-a 'cd /usr/share/doc/highwater/deploy && test -s prometheus/alerts.yml && test -s grafana/highwater.json'
(cd "$work" && bash -euc "$(block deploy/systemd.md 'write the configs')" >/dev/null)
# The first node waits for the others for longer than this limit, which it must extend.
on host-a 'mkdir /etc/systemd/system/highwater.service.d
  printf "[Service]\nTimeoutStartSec=5\n" >/etc/systemd/system/highwater.service.d/short.conf && systemctl daemon-reload'
for index in 0 1 2; do
  docker cp "$work/highwater-config/node-$((index + 1)).toml" "highwater-test-${hosts[index]}:/root"
  on "${hosts[index]}" "$(block deploy/systemd.md 'start a node')"
  if [ $index = 0 ]; then
    until_true 60 "the first node has waited for eight seconds" prints '^ *([89]|[0-9]{2,})$' \
      on host-a 'echo $(($(date +%s) - $(date +%s -d "$(systemctl show --value -p InactiveExitTimestamp highwater)")))'
    test "$(property host-a ActiveState) $(property host-a NRestarts)" = 'activating 0'
    expect 'forming or joining' property host-a StatusText
  fi
done
on host-b 'systemctl start highwater'
on host-c 'systemctl start highwater'
on host-a "$(block deploy/systemd.md 'use the cluster')"

echo "systemd replaces a killed node, and a new package neither restarts it nor changes its config"
on host-b 'systemctl kill --signal KILL highwater'
until_true 60 "the killed node has started again" prints '^1$' property host-b NRestarts
on host-b 'systemctl start highwater'
pid=$(property host-a MainPID)
expect 'Restart one node at a time' on host-a 'dpkg -i highwater_*.deb && cmp node-1.toml /etc/highwater/highwater.toml'
test "$(property host-a MainPID)" = "$pid"
on host-a "$(block deploy/systemd.md restart)"
expect 'stopped cleanly' on host-a 'journalctl -u highwater'
expect '^a book$' on host-c 'highwater consume orders --from-beginning --until-end'
on host-c 'apt-get -qq purge -y highwater && ! systemctl is-active highwater && test -e /var/lib/highwater/meta.json'
