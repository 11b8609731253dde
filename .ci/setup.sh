# shellcheck shell=bash
# Sourced by .ci/run and .ci/slow: the environment, the build directory, the builds, and the report of steps.
export CI=true CARGO_TERM_COLOR=never RUST_BACKTRACE=1
# In a hook, Git's variables would aim the commands for the copy of the sources at the clone.
for variable in $(git rev-parse --local-env-vars); do unset "$variable"; done
# Optimised nodes wait much of the time, so more tests than cores run side by side.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$(($(nproc) + 3))}

# The build directory outlives the clone, so that the next clone compiles only its changes.
if [ -z "${CARGO_TARGET_DIR:-}" ]; then
  CARGO_TARGET_DIR=${XDG_CACHE_HOME:-${HOME:-}/.cache}/highwater/target
  mkdir -p "$CARGO_TARGET_DIR" 2>/dev/null && [ -w "$CARGO_TARGET_DIR" ] || CARGO_TARGET_DIR=target
fi
mkdir -p "$CARGO_TARGET_DIR"
CARGO_TARGET_DIR=$(realpath "$CARGO_TARGET_DIR")
export CARGO_TARGET_DIR
logs=$CARGO_TARGET_DIR/ci

step() {
  now="$*"
  printf '\n=== %s (%s s)\n' "$now" "$SECONDS"
}

# Waits for a job in the background, and prints its log. Arguments: the pid and the log.
finish() {
  local code=0
  wait "$1" || code=$?
  cat "$2"
  return "$code"
}

# Goes on in a copy of the working tree, and sets `tree` to the hash of its content. Cargo compares only the times of
# files, and tests have their paths compiled in. The copy has one path for all clones, and Git rewrites only the files
# that differ.
enter_copy() {
  local copy=$CARGO_TARGET_DIR/sources
  # The binaries of releases are built from the history.
  if [ "$(git rev-parse --is-shallow-repository)" = true ]; then git fetch --quiet --unshallow || true; fi
  # A fetch does not deepen the history that a shallow clone has left.
  [ ! -e "$copy/.git/shallow" ] || rm -rf "$copy"
  git init --quiet "$copy"
  # A killed run may have left this lock.
  rm -f "$copy/.git/index.lock"
  git -C "$copy" fetch --quiet --update-shallow "$PWD" HEAD
  tree=$(
    export GIT_DIR=$copy/.git GIT_WORK_TREE=$PWD GIT_INDEX_FILE=$logs/index
    git read-tree FETCH_HEAD && git add --all && git write-tree
  )
  cd "$copy" || return
  git update-ref HEAD FETCH_HEAD
  git read-tree -u --reset "$tree"
  git clean --quiet -fdx
  # Cargo also reads the configuration of parent directories, so the README's command needs no flag.
  install -D -m 644 .ci/optimised.toml ../.cargo/config.toml
  # Cargo keeps the output of a wrapper apart from that of other builds in the same directory.
  export RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/rustc
}

# Prints a number that follows from the sources, so that each change gets new cases and a failure can be repeated.
seed() { echo "$((16#${tree:0:10}))"; }

# Later builds may replace these programs while they run, so they are linked into the directory of this run.
build_chaos() {
  cargo build --locked -p highwater -p chaos -p powercut-shim
  ln "$CARGO_TARGET_DIR"/debug/{highwater,chaos,libpowercut_shim.so} "$logs"
}

# The simulator's tests bring the libraries' usual features, so it shares all crates with the broker.
build_simulator() { cargo build --locked -p highwater-simulation --bins --tests; }

simulate() { nice -n 19 "$CARGO_TARGET_DIR/debug/simulate" "$@"; }

# Makes each fault of a mode once. Chaos has deadlines, so it gets a high priority.
chaos() { # MODE OPTION…
  local log="$logs/chaos-$1.log"
  if nice -n -15 "$logs/chaos" --binary "$logs/highwater" --mode "$1" --short --rate 100 --seed 1 --keep "$logs/$1" \
    "${@:2}" >"$log" 2>&1; then
    sed -n '/^| /p' "$log"
    tail -n 12 "$log"
    ! grep '^left out:' "$log"
  else
    # The line for each second stays in the file.
    grep -v 'acked/s' "$log"
    return 1
  fi
}

soak() { # TIME
  nice -n -15 "$logs/chaos" --binary "$logs/highwater" --soak --time "$1" --rate 100 --seed 1 --keep "$logs/soak"
}

report_failure() {
  local code=$?
  # No installation or build may go on into the next run.
  wait
  [ "$code" -eq 0 ] || printf '\n=== FAILED with %s: %s (%s s); logs are in %s\n' "$code" "$now" "$SECONDS" "$logs"
}

# Runs the function `steps` of the calling script with these arguments.
run_steps() {
  exec 9>"$CARGO_TARGET_DIR/ci.lock"
  flock --nonblock 9 || { echo "waiting for another run in $CARGO_TARGET_DIR" && flock 9; }
  rm -rf "$logs"
  mkdir -p "$logs"
  # Lines about compiled crates and passed tests would fill a log that may be cut. `tee` holds the lock until the
  # steps end, even if this shell is killed.
  {
    trap report_failure EXIT
    step "build directory: $CARGO_TARGET_DIR"
    enter_copy
    steps "$@"
    step "passed"
  } 9>&- 2>&1 | tee "$logs/all.log" |
    grep --line-buffered -vE '^ +(Compiling|Checking|Documenting|Downloading|Downloaded) |^test .* \.\.\. ok$' 9>&-
}
