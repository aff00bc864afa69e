#!/bin/bash
# run.sh BINARY : the unit tests with OTTLA_ALL_CASES. They are built from the source, so BINARY is not used.
set -u
here=$(dirname "$(readlink -f "$0")")
name="the unit tests pass with all their cases"
# `simulation-scenarios` has the simulation of groups, in an optimized build.
if env -C "$here" OTTLA_ALL_CASES=1 cargo test --locked --quiet --workspace --exclude benches --lib --test nodes -- --skip sim:: >&2; then
  echo "PASS $name"
else
  echo "FAIL $name -- the log names the tests that failed"
  exit 1
fi
