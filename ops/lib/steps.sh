# shellcheck shell=bash
# Runs and reports the steps of ./ops/test.
#
# A check that lacks a prerequisite appends a line to the file MUSTER_SKIPS, in any language. If MUSTER_ALLOWED_SKIPS names
# a list, as it does in CI, a run fails unless the list has the name of each skipped check.

has_failed=false

begin() {
  MUSTER_SKIPS="$(mktemp)"
  export MUSTER_SKIPS
  trap 'jobs -pr | xargs --no-run-if-empty kill; rm -f "$MUSTER_SKIPS"' EXIT
}

step() { printf '\n== %s (after %d s)\n' "$*" "$SECONDS" >&2; }

fail() {
  echo "ops/test: $*" >&2
  exit 1
}

# skip "NAME: REASON"
skip() { echo "$1" >>"${MUSTER_SKIPS:-/dev/stderr}"; }

# has CHECK PROGRAM...: whether the programs are installed. If not, the check counts as skipped.
has() {
  local program
  for program in "${@:2}"; do
    command -v "$program" >/dev/null || { skip "$1: $program is not installed"; return 1; }
  done
}

# Runs a command. If it fails, the run goes on, and fails at its end.
check() { "$@" || has_failed=true; }

# Runs command lines, and prints how long each took. Only the output of those that fail is shown.
run_each() {
  local line words output status=0 TIMEFORMAT
  for line in "$@"; do
    read -ra words <<<"$line"
    TIMEFORMAT="%0R s (CPU: %0U s user, %0S s system): $line"
    time output=$("${words[@]}" 2>&1) || { printf '%s\nFAILED: %s\n' "$output" "$line" >&2; status=1; }
  done
  return "$status"
}

# pip_install DIRECTORY ARGUMENT...
pip_install() {
  python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --only-binary=:all: --upgrade --target "$@"
}

finish() {
  local skipped
  while read -r skipped; do
    echo "SKIPPED: $skipped" >&2
    if [[ -n ${MUSTER_ALLOWED_SKIPS:-} ]] && ! grep -qxF -- "${skipped%%: *}" "$MUSTER_ALLOWED_SKIPS"; then
      echo "FAILED: $MUSTER_ALLOWED_SKIPS does not allow that skip" >&2
      has_failed=true
    fi
  done < <(sort -u "$MUSTER_SKIPS")
  if $has_failed; then fail "a check failed; search the output for FAIL"; fi
  step "success"
}
