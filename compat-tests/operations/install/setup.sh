#!/bin/bash
# setup.sh : Prometheus out of Debian's package, unpacked only, because installing it would start a server
set -eu
"$SUPPORT/python/setup.sh"
[ -d "$OTTLA_CACHE/prometheus" ] && exit
scratch=$(mktemp -d "$OTTLA_CACHE/prometheus-XXXXXX")
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
apt-get download prometheus || { apt-get update && apt-get download prometheus; }
dpkg-deb --extract prometheus_*.deb root
# Newer releases of Debian have a package of its own for promtool.
[ -x root/usr/bin/promtool ] || { apt-get download promtool && dpkg-deb --extract promtool_*.deb root; }
mv root/usr/bin "$OTTLA_CACHE/prometheus"
