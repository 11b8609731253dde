# shellcheck shell=bash
# Sourced by the scripts that test containers, whose first argument is the highwater binary. They need root.
# Starts a docker engine if none answers, and builds the base image if it is missing, so no registry is needed.
set -euo pipefail
highwater=$(realpath "$1")
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# One script at a time, because they share the engine, the image's tag and some ports.
exec 9>/run/lock/highwater-test-containers
flock 9
work=$(mktemp -d)
export PATH=$PATH:/usr/sbin DOCKER_BUILDKIT=1 COMPOSE_DOCKER_CLI_BUILD=1 BINARY_STAGE=prebuilt
export HIGHWATER_TAG=test COMPOSE_PROJECT_NAME=highwater-test
# An outgoing connection could take the default ports of node 3 whenever that node is down.
export NODE_3_KAFKA_PORT=19192 NODE_3_ADMIN_PORT=19194
mkdir "$work/bin"
ln -s "$highwater" "$work/bin"
# The manual tells users of Compose 1.29 to type `docker-compose`. Another docker client may stand earlier on the PATH,
# and lack BuildKit.
install /dev/stdin "$work/bin/docker" <<'END'
#!/bin/bash
if [ "$1" = compose ]; then exec docker-compose "${@:2}"; fi
exec /usr/bin/docker "$@"
END
PATH=$work/bin:$PATH
engine='' borrowed_tag=''

# Removes the containers, networks and volumes that have the project's name in theirs.
remove_all() {
  docker ps -aq --filter name=^highwater-test | xargs -r docker rm -fv >/dev/null
  docker network ls -q --filter name=^highwater-test | xargs -r docker network rm >/dev/null
  docker volume ls -q --filter name=^highwater-test | xargs -r docker volume rm >/dev/null
}

finish() {
  local status=$? name
  set +ex
  if [ $status != 0 ]; then
    for name in $(docker ps -a --filter name=^highwater-test --format '{{.Names}}'); do
      echo "--- $name" && docker logs --tail 30 "$name"
    done >&2
  fi
  remove_all
  if [ -n "$borrowed_tag" ]; then docker rmi "$borrowed_tag" >/dev/null; fi
  if [ -n "$engine" ]; then kill "$engine" && wait "$engine"; fi
  if [ -e "$work/binfmt/highwater-test" ]; then echo -1 >"$work/binfmt/highwater-test"; fi
  if mountpoint -q "$work/binfmt"; then umount "$work/binfmt"; fi
  rm -rf "$work"
  exit $status
}
trap finish EXIT

until_true() { # SECONDS WHAT COMMAND…
  local deadline=$((SECONDS + $1)) what=$2
  shift 2
  until "$@"; do
    [ $SECONDS -lt $deadline ] || { echo "not in time: $what" >&2; return 1; }
    sleep 0.2
  done
}

prints() { # PATTERN COMMAND…
  local pattern=$1
  shift
  "$@" >"$work/printed" 2>&1 || true
  grep -qE -- "$pattern" "$work/printed"
}

expect() { # PATTERN COMMAND…
  prints "$@" || { echo "'${*:2}' does not print '$1':" && tail -n 40 "$work/printed" && return 1; } >&2
}

healthy() { # COUNT
  [ "$(docker ps --filter name=^highwater-test --filter health=healthy -q | wc -l)" = "$1" ]
}

# Prints the commands below <!-- runs: NAME --> in a page of the manual.
block() { # PAGE NAME
  sed -n "/^<!-- runs: $2 -->/,/^\`\`\`\$/p" "$root/docs/$1" | grep -v -e '^<!--' -e '^```'
}

# Runs a block on this machine, with the test's names for the image and the container, and with free ports.
run_block() { # PAGE NAME
  local commands
  commands=$(block "$@" | sed -E 's/highwater:latest/highwater:test/
    s/docker build/& --quiet --build-arg BINARY_STAGE=prebuilt/; s/my-broker/highwater-test-broker/g
    s/-p 127.0.0.1:[0-9]+:/-p 127.0.0.1::/g')
  (cd "$work/context" && bash -euo pipefail -c "$commands")
}

# Checks these paths of the work tree out into $work/context, with the line ends of Git for Windows and a strict umask.
clone() ( # PATH…
  export GIT_DIR=$work/git GIT_WORK_TREE=$root GIT_INDEX_FILE=$work/git/index
  cd "$root"
  git init -q
  git add -- "$@"
  umask 077
  git -c core.autocrlf=true checkout-index --all --prefix="$work/context/"
)

# The image is built from a copy, so that a debug binary never lies where a release is expected.
copy_context() (
  clone deploy .dockerignore LICENSE
  umask 077
  mkdir -p "$work/context/target/release"
  touch "$work/context/target/release/THIRD-PARTY-LICENSES"
  strip -o "$work/context/target/release/highwater" "$highwater"
)

build_image() {
  copy_context
  "$root/deploy/package/licenses.py" "$(uname -m)" >"$work/context/target/release/THIRD-PARTY-LICENSES"
  run_block start/install.md 'build the image' >/dev/null
}

# Makes a Debian image unless the engine has it. Another processor's Debian needs an emulator in binfmt_misc.
ensure_base() { # NAME ARCHITECTURE
  if docker image inspect "$1" >/dev/null 2>&1; then return; fi
  mkdir "$work/base-$2"
  debootstrap --variant=minbase --arch="$2" bookworm "$work/root-$2" >"$work/debootstrap.log" 2>&1 ||
    { tail -20 "$work/debootstrap.log"; exit 1; }
  tar -C "$work/root-$2" --exclude '*.deb' -cf "$work/base-$2/root.tar" .
  # `docker import` of Docker 20.10 would label the image with this machine's processor.
  printf 'FROM scratch\nADD root.tar /\n' | docker build -q --platform "linux/$2" -t "$1" -f - "$work/base-$2" >/dev/null
}

# Lets the kernel start arm64 programs with qemu until the script ends, unless the machine does so anyway.
emulate_arm64() {
  mkdir "$work/binfmt"
  mount -t binfmt_misc binfmt_misc "$work/binfmt"
  [ -e "$work/binfmt/qemu-aarch64" ] || [ -e "$work/binfmt/highwater-test" ] ||
    sed 's/^:qemu-aarch64:/:highwater-test:/' /usr/lib/binfmt.d/qemu-aarch64.conf >"$work/binfmt/register"
}

# Loads an image file of $work/packages with the manual's commands, as highwater:test.
load_image() { # ARCHITECTURE
  (cd "$work/packages" &&
    bash -euo pipefail -c "$(block start/install.md 'load the image' | sed "s/amd64/$1/; s/highwater:latest/highwater:test/")")
}

if ! docker info >/dev/null 2>&1; then
  dockerd >"$work/dockerd.log" 2>&1 9>&- &
  engine=$!
  until_true 60 "the docker engine answers" prints 'Server Version' docker info || { tail -20 "$work/dockerd.log"; exit 1; }
fi
remove_all
ensure_base debian:bookworm-slim "$(dpkg --print-architecture)"
