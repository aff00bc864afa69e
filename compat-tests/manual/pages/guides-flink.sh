. "$COMPAT_TESTS/manual/pages/guides-spring.sh"
