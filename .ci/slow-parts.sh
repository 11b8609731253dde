# shellcheck shell=bash
# Sourced by .ci/slow and .ci/run: the long checks, and their slices.

# These parts take a few minutes each, so each slice has one of them.
short_parts=(chaos-queue properties chaos-link rustdoc chaos-tier features failovers)
# These parts compile the broker again or run for long.
long_parts=(tests full-load bugs seeds soak install chaos-bugs fuzz older-release image targets kubernetes
  oracle trogdor costs sign-on)
# .ci/run plays these parts too.
usual_parts=(formats upgrade simulation)
# shellcheck disable=SC2034 # .ci/slow reads it.
all_parts=("${usual_parts[@]}" "${short_parts[@]}" "${long_parts[@]}")
slices=14
last_release=$CARGO_TARGET_DIR/tmp/highwater-0.5.0

# These two tests need a build of their own, so they are parts by themselves.
image_test=the_image_compiles_by_the_command_of_the_readme
older_release_test=a_skipped_release_is_refused_and_upgraded_with_a_full_stop

# Prints the names of the other tests that are marked as slow. The harness cannot select tests by that reason.
slow_tests() { # [START OF THE REASON]
  local mark="#\\[ignore = \"${1:-slow}"
  git grep -lz "$mark" -- 'tests/*.rs' |
    xargs -0 sed -n "/$mark/,/fn /s/.*fn \\([a-z0-9_]*\\)(.*/\\1/p" |
    grep -vxF -e "$image_test" -e "$older_release_test"
}

# Runs the ignored tests whose names are on the standard input. They are heavy, so fewer run side by side.
run_ignored() {
  local ignored name found tests=()
  ignored=$(cargo test --locked --quiet -- --ignored --list </dev/null | sed -n 's/: test$//p')
  while read -r name; do
    found=$(grep "::$name\$" <<<"$ignored") || { echo "no ignored test is named $name" && return 1; }
    mapfile -t -O "${#tests[@]}" tests <<<"$found"
  done
  [ "${#tests[@]}" != 0 ]
  RUST_TEST_THREADS=$(($(nproc) + 1)) cargo test --locked --test integration -- --ignored --exact "${tests[@]}"
}

test_simulator() { cargo test --locked -p highwater-simulation; }

simulations() {
  step "simulation: each seed gives one run"
  simulate seeds --from 1 --count 6 --twice --seconds 10
  step "simulation: the plans of mended faults"
  simulate plans tests/simulation/plans/*.toml
  step "simulation: fixed seeds, and new ones that follow from the sources"
  simulate seeds --from 1 --count 20
  simulate seeds --from "$(seed)" --count 20
}

play_part() { # NAME
  step "slow part: $1"
  case $1 in
    tests) slow_tests | FULL_LOAD=1 run_ignored ;;
    formats) run_ignored <<<the_data_of_formats_one_to_three_opens ;;
    upgrade) slow_tests "slow upgrade" | run_ignored ;;
    failovers) FULL_LOAD=1 RUST_TEST_THREADS=$(nproc) cargo test --locked --test integration -- failover:: quorum:: ;;
    full-load) FULL_LOAD=1 RUST_TEST_THREADS=$(nproc) cargo test --locked --test integration ;;
    chaos-queue) chaos single --workloads queue ;;
    chaos-link) chaos link ;;
    chaos-tier) chaos tier ;;
    soak) soak 10m ;;
    oracle) tests/oracle/compare "${logs:?}/highwater" ;;
    trogdor) tests/oracle/trogdor "${logs:?}/highwater" ;;
    costs)
      cargo build --locked --release
      benches/costs --dir "${logs:?}/costs"
      ;;
    properties)
      echo "PROPTEST_RNG_SEED=$(seed)"
      PROPTEST_RNG_SEED=$(seed) cargo test --locked --lib
      PROPTEST_RNG_SEED=$(seed) cargo test --locked --lib -p chaos-checker -p powercut
      ;;
    rustdoc) RUSTDOCFLAGS="-D warnings" cargo doc --locked --workspace --no-deps ;;
    # Notices soon that the parts `chaos-bugs` and `targets` no longer compile.
    features) cargo clippy --locked --test integration --features chaos-bugs,portable -- -D warnings ;;
    simulation)
      build_simulator
      test_simulator
      simulations
      ;;
    bugs)
      build_simulator
      simulate bugs
      ;;
    seeds)
      build_simulator
      simulate plans tests/simulation/plans/*.toml --count 5
      simulate seeds --from 21 --count 20
      simulate seeds --minutes 5
      ;;
    install) echo "this installs the last commit, without later edits" && .ci/install ;;
    chaos-bugs)
      # This proves the power cuts of the tests on real processes.
      FULL_LOAD=1 cargo test --locked --features chaos-bugs --test integration bugs::
      # No later test may find the binary with the bugs.
      rm "$CARGO_TARGET_DIR/debug/highwater"
      ;;
    fuzz) .ci/fuzz ;;
    older-release)
      .ci/released 0.4.0
      run_ignored <<<"$older_release_test"
      ;;
    image) run_ignored <<<"$image_test" ;;
    targets) .ci/targets ;;
    kubernetes)
      .ci/tools kubernetes
      tests/chart/play "${logs:?}/highwater" --released "$last_release" --directory "$logs"
      ;;
    sign-on)
      .ci/tools keycloak
      NODE_PATH=$CARGO_TARGET_DIR/tmp/clients/node/node_modules node tests/clients/browser/sign-on.js \
        "${logs:?}/highwater" "$CARGO_TARGET_DIR/tmp/keycloak/current" "$logs/sign-on"
      ;;
    *) return 2 ;;
  esac
}

# All slices together play each short part, and each slow test but those of the part `upgrade`.
play_slice() { # NUMBER
  step "slow tests of slice $1; \`.ci/slow $1\` repeats the slice"
  slow_tests slow: | sed -n "$(($1 + 1))~${slices}p" | run_ignored
  play_part "${short_parts[$1 % ${#short_parts[@]}]}"
}
