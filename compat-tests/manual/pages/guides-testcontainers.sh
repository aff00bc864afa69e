. "$COMPAT_TESTS/manual/pages/guides-test-failures.sh"
