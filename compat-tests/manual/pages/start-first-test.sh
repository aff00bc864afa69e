# The parts of a clone that pip reads, and downloaded wheels in place of the package index.
cp -r "$REPOSITORY"/{kits,pyproject.toml,Cargo.toml,LICENSE} .
PIP_FIND_LINKS=$("$COMPAT_TESTS/manual/applications/setup-pytest.sh")
export PIP_FIND_LINKS PIP_NO_INDEX=1
