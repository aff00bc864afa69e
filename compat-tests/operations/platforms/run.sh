#!/bin/bash
# run.sh BINARY [STEP]... : builds this checkout for the other platforms, and runs other suites on those builds.
here=$(dirname "$(readlink -f "$0")")
. "${here%/compat-tests/*}/compat-tests/support/env"
ensure_work
version=$("$1" --version | cut -d ' ' -f 2)
# These suites assert nothing that emulation would change, such as the broker's memory or its system calls.
FAST_SUITES=differential,probes,kcat,franz-go,java-4.4.0,formats,compaction,retention,security,test-faults,test-restore,test-time
# Of CI's other suites, these need nothing that only Linux has (docs/platforms.md).
PORTABLE_SUITES=$FAST_SUITES,librdkafka,librdkafka-kip848,kafka-tests,kafka-transactions,from-kafka,restart,torture,cluster,kits,jvm

# The harness that runs this script hands out the ports below these.
suites_pass() { # suites_pass BINARY SUITES
  OTTLA_BINARY=$1 OTTLA_COMPAT_PORTS=30000-32000 env -u WORK "$COMPAT_TESTS/run" --only "$2"
  [ $? = 3 ]
}

the_kits_are_released_for_three_platforms() {
  "$REPOSITORY/deploy/release" "$version" --only=python --only=node --only=go --only=jvm --output="$WORK/dist" &&
    ls "$WORK"/dist/*-{manylinux_2_17_x86_64,manylinux_2_17_aarch64,macosx_1?_0_arm64}.whl &&
    "$COMPAT_TESTS/kits/check-wheel" "$WORK/dist"
}

the_fast_suites_pass_on_arm64() {
  local binary
  binary=$("$REPOSITORY/deploy/cross-build" linux-aarch64) || return
  printf '#!/bin/bash\nexec qemu-aarch64-static -L /usr/aarch64-linux-gnu %q "$@"\n' "$binary" > "$WORK/ottla"
  chmod +x "$WORK/ottla" && suites_pass "$WORK/ottla" $FAST_SUITES
}

the_suites_pass_on_the_code_for_macos() {
  local target=$OTTLA_CACHE/portable-target
  env -C "$REPOSITORY" cargo build --release --locked --quiet --features=portable --target-dir="$target" &&
    suites_pass "$target/release/ottla" $PORTABLE_SUITES
}

[ $# -gt 1 ] || set -- "$1" the_kits_are_released_for_three_platforms the_fast_suites_pass_on_arm64 the_suites_pass_on_the_code_for_macos
for step in "${@:2}"; do
  if "$step" > "$WORK/$step.log" 2>&1; then echo "PASS $step"; else echo "FAIL $step -- $(tail -n 3 "$WORK/$step.log" | tr '\n' ' ')"; fi
done
