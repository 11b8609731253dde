#!/usr/bin/env bash
# processors.sh X86_64_BINARY ARM64_BINARY
# Packs the two binaries of deploy/package/compile into one directory. Runs the tarball with nothing but glibc 2.17, and
# the arm64 image under qemu. Needs an x86-64 machine with micromamba and qemu-user-static.
# shellcheck source=tests/containers/common.sh
. "$(dirname "$0")/common.sh"
node='highwater-test-broker'

stores_a_record() {
  until_true 120 "the node is ready" prints 'is ready' docker exec $node highwater cluster ready
  docker exec $node highwater topic create orders
  docker exec -i $node highwater produce orders <<<'a book'
  expect '^a book$' docker exec $node highwater consume orders --from-beginning --until-end
  remove_all
}

emulate_arm64
ensure_base arm64v8/debian:bookworm-slim arm64
for binary in "$highwater" "$2"; do "$root/deploy/package/build" --forms all "$binary" "$work/packages"; done
cd "$work/packages"
test "$(bash -euc "$(block start/install.md 'check the files')" | grep -c ': OK$')" = 12

echo "each form names its processor, and asks for no more than glibc 2.17"
for names in 'x86_64 amd64' 'aarch64 arm64'; do
  read -r processor architecture <<<"$names"
  expect "manylinux_2_17_$processor" ls ./*"$processor.whl"
  expect "^$architecture\$" dpkg-deb --field ./*"_$architecture.deb" Architecture
  expect '^libc6 \(>= 2\.17\), passwd$' dpkg-deb --field ./*"_$architecture.deb" Depends
  expect "^$processor\$" rpm --dbpath "$work/rpm" -qp --qf '%{ARCH}' ./*".$processor.rpm"
  expect '^libc.so.6\(GLIBC_2\.17\)' rpm --dbpath "$work/rpm" -qp --requires ./*".$processor.rpm"
done

echo "the tarball runs with the glibc of CentOS 7"
micromamba create -q -y -p "$work/old" --override-channels -c conda-forge sysroot_linux-64=2.17
system=$work/old/x86_64-conda-linux-gnu/sysroot
mkdir -p "$system"/{usr/local,tmp}
tar -xzf ./*-linux-x86_64.tar.gz -C "$system/usr/local" --strip-components=1
tar -C "$system" -c . | docker import - highwater-test-old >/dev/null
docker run -d --name $node highwater-test-old /usr/local/bin/highwater dev --nodes 1 --dir /cluster >/dev/null
stores_a_record
docker rmi highwater-test-old >/dev/null

echo "the arm64 image runs"
docker rmi "highwater:$("$highwater" --version | cut -d ' ' -f 2)-arm64" >/dev/null
load_image arm64
expect '^arm64$' docker image inspect --format '{{.Architecture}}' highwater:test
docker run -d --platform linux/arm64 --name $node highwater:test >/dev/null
expect '^aarch64$' docker exec $node uname -m
stores_a_record
