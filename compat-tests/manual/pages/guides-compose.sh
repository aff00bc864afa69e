# shellcheck shell=bash
# Podman and docker-compose stand in for Docker. They have the image that applications/run.sh has built.
mkfifo engine-ready
"$COMPAT_TESTS/operations/containers/engine" bash -c \
  'podman load --quiet --input "$WORK/image.tar" && export -p > engine.env && echo > engine-ready && sleep infinity' &
engine_script=$!
read -rt 120 <> engine-ready
# The script's child is `unshare`, whose child is the first process in the engine's namespaces.
engine=$(pgrep --parent "$(pgrep --parent "$engine_script")")

beside_engine() {
  nsenter --target "$engine" --net --mount --ipc --pid env --chdir="$PWD" bash -c '. ./engine.env && exec "$@"' bash "$@"
}

docker() { [ "$1" = compose ] && beside_engine docker-compose "${@:2}"; }
