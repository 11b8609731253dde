#!/usr/bin/env bash
# Plays the README's story with the engine's default builder, which compiles the release build in the image.
# shellcheck source=tests/containers/story.sh
. "$(dirname "$0")/story.sh"
unset DOCKER_BUILDKIT COMPOSE_DOCKER_CLI_BUILD BINARY_STAGE
official=$(grep -oP '^FROM \Krust:\S+' "$root/deploy/Dockerfile")

# Makes a Rust image, and gives it the official name until the script ends.
make_rust_image() {
  mkdir "$work/rust"
  cp "$root/tests/containers/rust.Dockerfile" "$work/rust/Dockerfile"
  cargo fetch --locked --manifest-path "$root/Cargo.toml" --target "$(rustc --print host-tuple)"
  tar -C "$(rustc --print sysroot)" -cf "$work/rust/toolchain.tar" \
    bin/{cargo,rustc} lib share/doc/rust/{licenses,COPYRIGHT-library.html}
  tar -C "${CARGO_HOME:-$HOME/.cargo}" -cf "$work/rust/registry.tar" registry/{cache,index}
  docker build -q -t highwater-test-rust -t "$official" "$work/rust"
  borrowed_tag=$official
}

# A run that was killed may have left the name on its image.
case $(docker images -q "$official") in
  '' | "$(docker images -q highwater-test-rust)") make_rust_image ;;
esac
clone .
start_the_containers
expect '^Crate: tokio ' docker compose exec -T highwater-1 cat /usr/share/doc/highwater/THIRD-PARTY-LICENSES
kill_the_leader
bring_the_node_back
remove_the_containers
