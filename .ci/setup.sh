# shellcheck shell=bash
# Sourced by .ci/run and .ci/slow: the environment, the build directory, and the report of steps.
export CI=true CARGO_TERM_COLOR=never RUST_BACKTRACE=1 CARGO_INCREMENTAL=0
# Unoptimised nodes would take more processor time in the tests than this optimisation takes in the build.
export CARGO_PROFILE_DEV_OPT_LEVEL=1 CARGO_PROFILE_DEV_LTO=off
# Each codegen unit would optimise its own copy of every inline function, and there are enough crates for all cores.
export CARGO_PROFILE_DEV_CODEGEN_UNITS=1
# Compiles the tests themselves without optimisation.
export RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/rustc
# Most tests wait for nodes much of the time, so more of them than cores run side by side.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$(($(nproc) + 2))}

# The build directory outlives the clone, so that the next clone finds its dependencies compiled.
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

# Cargo compares only the times of files, so it could take the code of another clone for this one's.
forget_other_clone() {
  local note=$CARGO_TARGET_DIR/clone clone
  clone="$PWD $(stat -c '%i %W' .)"
  [ "$(cat "$note" 2>/dev/null)" = "$clone" ] || cargo clean --locked --quiet --workspace
  echo "$clone" >"$note"
}

report_failure() {
  local code=$?
  # No installation or build may go on into the next run.
  wait
  [ "$code" -eq 0 ] || printf '\n=== FAILED with %s: %s (%s s); logs are in %s\n' "$code" "$now" "$SECONDS" "$logs"
}

# Runs the function `steps` of the calling script.
run_steps() {
  exec 9>"$CARGO_TARGET_DIR/ci.lock"
  flock --nonblock 9 || { echo "waiting for another run in $CARGO_TARGET_DIR" && flock 9; }
  rm -rf "$logs"
  mkdir -p "$logs"
  # Lines about compiled crates and passed tests would fill a log that may be cut.
  {
    trap report_failure EXIT
    step "build directory: $CARGO_TARGET_DIR"
    forget_other_clone
    steps
    step "passed"
  } 9>&- 2>&1 | tee "$logs/all.log" 9>&- |
    grep --line-buffered -vE '^ +(Compiling|Checking|Documenting|Downloading|Downloaded) |^test .* \.\.\. ok$' 9>&-
}
