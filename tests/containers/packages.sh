#!/usr/bin/env bash
# Builds all prebuilt forms, and follows docs/start/install.md and docs/operate/deploy/systemd.md on machines that are containers.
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
in_packages() { (cd "$work/packages" && bash -euo pipefail -c "$1"); }
build=$root/deploy/package/build
architecture=$(dpkg --print-architecture)
PATH=$PATH:${2:-${CARGO_TARGET_DIR:-$root/target}/tmp}/site/bin
command -v lychee >/dev/null || { echo "lychee is missing; .ci/tools installs it" >&2 && exit 1; }

# The holders are those of jemalloc, lz4, zstd, ring's BoringSSL and the standard library. fxhash has no licence file.
has_licenses() { # FILE
  local text
  for text in 'Jason Evans' 'Yann Collet' 'Meta Platforms' 'LICENSE-BoringSSL' 'Rust Standard Library' \
    '^fxhash .*: the standard text of Apache-2.0'; do
    expect "$text" cat "$1"
  done
  diff <(in_packages 'tail -n +2 ./*-dependencies-*.tsv' | cut -f 1,2 | tr '\t' ' ' | sort) \
    <(sed -n 's/^Crate: //p' "$1" | sort)
  # lz4 and zstd bring this licence along, but it does not apply to the linked code.
  test "$(grep -c 'GNU GENERAL PUBLIC LICENSE' "$1")" = 0
}

echo "wrong arguments and missing tools are named"
expect "unknown form 'snap'" "$build" --forms wheel,snap "$highwater" "$work/refused"
expect 'not go with a given binary' "$build" --processor aarch64 "$highwater" "$work/refused"
expect 'is not a Linux program' "$build" "$root/README.md" "$work/refused"
expect 'is not Highwater' "$build" /bin/true "$work/refused"
expect "error: cannot build the form 'image'" env DOCKER_HOST="unix://$work/none" "$build" --forms image "$highwater" "$work/refused"
expect 'two directories' "$build" --directory "$work/other" "$highwater" "$work/refused"
test -z "$(ls "$work/refused")"

echo "a crate without a licence file and without a known licence is an error"
expect 'odd 1.0.0 has no licence file' env -C "$root/deploy/package" python3 -B -c 'import licenses, pathlib, sys
crate = {"name": "odd", "version": "1.0.0", "license": "Odd-1.0", "manifest_path": sys.argv[1] + "/Cargo.toml"}
licenses.texts_of(crate, pathlib.Path(sys.argv[1]))' "$work/refused"

echo "a later build does not vouch for a file that was damaged meanwhile"
"$build" --forms dependencies "$highwater" "$work/damaged" >/dev/null
truncate --size 10 "$work"/damaged/*.tsv
"$build" --forms wheel "$highwater" "$work/damaged" >/dev/null
expect 'tsv: FAILED' env -C "$work/damaged" sha256sum --check SHA256SUMS

(cd "$root" && bash -euc "$(block start/install.md 'build the packages') '$highwater' '$work/packages'")
test "$(in_packages "$(block start/install.md 'check the files')" | grep -c ': OK$')" = 6
echo "the list has the linked crates, and not those of macros and tests"
expect '^tokio\s[0-9.]+\sMIT$' in_packages 'cat ./*-dependencies-*.tsv'
test "$(in_packages 'cut -f 1 ./*-dependencies-*.tsv' | grep -cxE 'serde_derive|rdkafka|highwater.*')" = 0

echo "the tarball and the packages have the licences, and no dead links"
mkdir -p "$work"/unpacked/{tarball/usr,deb,rpm}
tar -xzf "$work"/packages/*-linux-*.tar.gz -C "$work/unpacked/tarball/usr" --strip-components=1
dpkg-deb --extract "$work"/packages/*.deb "$work/unpacked/deb"
rpm2archive - <"$(echo "$work"/packages/*.rpm)" | tar -xz -C "$work/unpacked/rpm"
has_licenses "$work/unpacked/tarball/usr/share/doc/highwater/THIRD-PARTY-LICENSES"
has_licenses "$work/unpacked/deb/usr/share/doc/highwater/copyright"
has_licenses "$work/unpacked/rpm/usr/share/licenses/highwater/THIRD-PARTY-LICENSES"
expect THIRD-PARTY-LICENSES rpm --dbpath "$work/rpm" -qp --licensefiles "$work"/packages/*.rpm
# file:///DIRECTORY is an example of a value.
lychee --offline --include-fragments --no-progress --exclude '^file:///DIRECTORY' "$work"/unpacked/*/usr/share/doc
manual=$work/unpacked/deb/usr/share/doc/highwater/docs
expect '`chaos/README.md` in the sources' cat "$manual/reference/reliability.md"
cmp "$root/docs/SUMMARY.md" "$manual/SUMMARY.md"

echo "the synopsis of a manual page shows no option without its value"
zcat "$work"/unpacked/deb/usr/share/man/man1/*.gz | sed 's/\\f[BIR]//g; s/\\-/-/g' >"$work/man"
test "$(grep -cE -- '--(dir|config|admin)\]' "$work/man")" = 0
expect '^highwater topic create \[OPTIONS\] <NAME>$' cat "$work/man"
expect '^-d, --dir <' cat "$work/man"

echo "the wheel holds the program itself, and claims no older glibc than that needs"
glibc=$(objdump -T "$highwater" | grep -o 'GLIBC_2\.[0-9]*' | cut -d . -f 2 | sort -n | tail -n 1)
expect "manylinux_2_${glibc}_$(uname -m).whl" ls "$work/packages"
expect '^highwater [0-9]' in_packages "$(block start/install.md 'install the wheel')"
mv "$work/packages/venv" "$work"
expect 'ELF64' readelf --file-header "$work/venv/bin/highwater"
"$work/venv/bin/python" -c 'from highwater import Cluster'
has_licenses "$work"/venv/lib/*/site-packages/highwater-*.dist-info/THIRD-PARTY-LICENSES

echo "the image comes from its file"
docker rmi "highwater:$("$highwater" --version | cut -d ' ' -f 2)-$architecture" >/dev/null
load_image "$architecture"
docker run --rm --entrypoint cat highwater:test /usr/share/doc/highwater/THIRD-PARTY-LICENSES >"$work/licenses"
has_licenses "$work/licenses"
mkdir "$work/context"
expect 'a book' run_block operate/deploy/compose.md 'one node'
remove_all

docker build -q -t highwater-test-systemd - <"$root/tests/containers/systemd.Dockerfile" >/dev/null
docker network create highwater-test >/dev/null

boot single
expect '^highwater [0-9]' on single "$(block start/install.md 'unpack the tarball')"
on single "$(block start/install.md 'install the tarball')"
on single "$(block operate/deploy/systemd.md 'one node')"
echo "an upgrade by tarball keeps the config, and commands work in a directory that the user cannot enter"
on single 'echo "# edited" >>/etc/highwater/highwater.toml'
expect 'Restart one node at a time' on single "$(block start/install.md 'install the tarball')"
on single 'grep -x "# edited" /etc/highwater/highwater.toml'
on single 'chmod 700 /root && runuser -u highwater -- /usr/local/bin/highwater topic list'
on single 'man -w highwater-serve && bash -n /usr/local/share/bash-completion/completions/highwater'
on single 'cd /usr/local/share/highwater && test -s prometheus/alerts.yml && test -s grafana/highwater.json'
on single 'systemd-analyze verify highwater.service && systemd-analyze security --threshold=20 highwater | tail -n 1'
echo "a passing error is retried without a limit, however quickly the starts follow each other"
on single 'mkdir -p /etc/systemd/system/highwater.service.d
  printf "[Service]\nRestartSec=100ms\n" >/etc/systemd/system/highwater.service.d/quick.conf
  systemctl daemon-reload && systemctl stop highwater
  chmod 0 /var/lib/highwater/meta.json && systemctl start --no-block highwater'
until_true 60 "the node was started ten times" prints '^[0-9]{2,}$' property single NRestarts
on single 'chmod 600 /var/lib/highwater/meta.json'
until_true 60 "the node runs again" prints '^active$' property single ActiveState
echo "a wrong node_id is not retried"
on single 'echo HIGHWATER_NODE_ID=2 >/etc/default/highwater && ! systemctl restart highwater'
expect 'belongs to node 1' on single 'journalctl --sync && journalctl -u highwater'
expect '^2$' property single ExecMainStatus
expect '^failed$' property single ActiveState
echo "a second disk needs the permission, and a wrong config is not retried"
on single "$(block operate/deploy/systemd.md 'another disk')"
on single 'echo HIGHWATER_LOG_DIRS=/var/lib/highwater,/mnt/disk-2/highwater >/etc/default/highwater
  systemctl restart highwater
  test -n "$(ls /mnt/disk-2/highwater)"
  echo "nonsense = 1" >/etc/highwater/highwater.toml && ! systemctl restart highwater'
test "$(property single ActiveState) $(property single ExecMainStatus)" = 'failed 2'
echo "a package warns of the tarball, and old data never gets the sample config"
on single 'rm /etc/highwater/highwater.toml'
expect 'hides /usr/bin/highwater' on single 'dpkg -i highwater_*.deb'
on single 'test ! -e /etc/highwater/highwater.toml'
on single "$(block start/install.md 'remove the tarball')"
test -z "$(on single 'find /usr/local -name "*highwater*"')"
on single "$(block operate/deploy/systemd.md 'empty the node')"
on single 'test -z "$(ls -A /var/lib/highwater)"'
docker rm -f highwater-test-single >/dev/null

echo "the .rpm behaves like the .deb"
boot rpm
on rpm 'apt-get -qq update && apt-get -qq install -y --no-install-recommends rpm' >/dev/null
expect "^libc.so.6\(GLIBC_2.$glibc\)" on rpm 'rpm -qp --requires highwater-*.rpm'
# Debian's own packages are not in the database of rpm.
install_rpm=$(block start/install.md 'install the rpm' | sed 's/--upgrade/& --nodeps --replacepkgs/')
expect 'systemctl enable' on rpm "$install_rpm"
test "$(property rpm ActiveState)" = inactive
expect '^root:highwater 750$' on rpm 'stat -c "%U:%G %a" /etc/highwater'
on rpm "$(block operate/deploy/systemd.md 'one node')"
on rpm 'man -w highwater-serve && echo "# edited" >>/etc/highwater/highwater.toml'
pid=$(property rpm MainPID)
expect 'Restart one node at a time' on rpm "$install_rpm"
test "$(property rpm MainPID)" = "$pid"
on rpm 'rpm --erase highwater && grep -x "# edited" /etc/highwater/highwater.toml'
test "$(property rpm ActiveState)" = inactive
on rpm 'test ! -e /usr/bin/highwater && test -e /var/lib/highwater/meta.json && id highwater'
docker rm -f highwater-test-rpm >/dev/null

for host in "${hosts[@]}"; do
  boot "$host"
  expect 'Usage|SYNOPSIS' on "$host" "$(block start/install.md 'install the deb')"
  test "$(property "$host" ActiveState)" = inactive
done
on host-a 'cd /usr/share/doc/highwater/deploy && test -s prometheus/alerts.yml && test -s grafana/highwater.json'
(cd "$work" && bash -euc "$(block operate/deploy/systemd.md 'write the configs')" >/dev/null)
# The first node waits for the others for longer than this limit, which it must extend.
on host-a 'mkdir /etc/systemd/system/highwater.service.d
  printf "[Service]\nTimeoutStartSec=5\n" >/etc/systemd/system/highwater.service.d/short.conf && systemctl daemon-reload'
for index in 0 1 2; do
  docker cp "$work/highwater-config/node-$((index + 1)).toml" "highwater-test-${hosts[index]}:/root"
  on "${hosts[index]}" "$(block operate/deploy/systemd.md 'start a node')"
  if [ $index = 0 ]; then
    until_true 60 "the first node has waited for eight seconds" prints '^ *([89]|[0-9]{2,})$' \
      on host-a 'echo $(($(date +%s) - $(date +%s -d "$(systemctl show --value -p InactiveExitTimestamp highwater)")))'
    test "$(property host-a ActiveState) $(property host-a NRestarts)" = 'activating 0'
    expect 'forming or joining' property host-a StatusText
  fi
done
on host-b 'systemctl start highwater'
on host-c 'systemctl start highwater'
on host-a "$(block operate/deploy/systemd.md 'use the cluster')"
expect '^HIGHWATER_EXISTING_CLUSTER=[0-9a-f]' on host-b "$(block operate/deploy/systemd.md 'name the cluster')"

echo "systemd replaces a killed node, and a new package neither restarts it nor changes its config"
on host-b 'systemctl kill --signal KILL highwater'
until_true 60 "the killed node has started again" prints '^1$' property host-b NRestarts
on host-b 'systemctl start highwater'
pid=$(property host-a MainPID)
expect 'Restart one node at a time' on host-a 'dpkg -i highwater_*.deb && cmp node-1.toml /etc/highwater/highwater.toml'
test "$(property host-a MainPID)" = "$pid"
on host-a "$(block operate/deploy/systemd.md restart)"
expect 'stopped cleanly' on host-a 'journalctl -u highwater'
expect '^a book$' on host-c 'highwater consume orders --from-beginning --until-end'
on host-c 'apt-get -qq purge -y highwater && ! systemctl is-active highwater && test -e /var/lib/highwater/meta.json'
on host-c 'cmp node-3.toml /etc/highwater/highwater.toml'
