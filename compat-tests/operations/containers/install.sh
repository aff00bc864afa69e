# Sourced by setup.sh, here and in vendors/.

# install_starter FOLDER PINS : copies a starter's folder to the cache and calls `build_FOLDER` there, unless that was
# done with the same files and pins.
install_starter() {
  local room=$OTTLA_CACHE/containers/$1 stamp
  stamp=$({ cat "$1"/*; declare -f "build_$1"; echo "$2"; } | sha256sum | cut -c1-16)
  [ ! -f "$room/$stamp" ] || return 0
  rm -rf "$room"
  mkdir -p "$room"
  cp "$1"/* "$room"
  (cd "$room"; "build_$1")
  touch "$room/$stamp"
}
