#!/bin/bash
# setup.sh : the files of a base image like Rust's slim one, out of this machine's release of Debian and its toolchain from rustup.
# Prints the path of their archive.
set -eu
codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
rustc=$(rustup which rustc)
archive=$OTTLA_CACHE/dockerfile-base-$codename-$("$rustc" --version | cut -d ' ' -f 2).tar
if [ ! -f "$archive" ]; then
  root=$(mktemp -d "$OTTLA_CACHE/dockerfile-XXXXXX")
  trap 'rm -rf "$root"' EXIT
  chmod 755 "$root"
  # What debootstrap mounts ends with the namespace.
  unshare --mount debootstrap --variant=minbase --include=ca-certificates,gcc,libc6-dev "$codename" "$root"
  rm "$root"/var/cache/apt/archives/*.deb "$root/etc/apt/sources.list"
  cp -r "${rustc%/bin/rustc}"/{bin,lib} "$root/usr/local"
  # The build then gets the same packages as this machine, and trusts the same authorities.
  cp -rL --parents /etc/apt/sources.list* /usr/share/keyrings /etc/ssl/certs/ca-certificates.crt "$root"
  tar -cf "$archive.part" -C "$root" .
  mv "$archive.part" "$archive"
fi >&2
echo "$archive"
