#!/bin/bash
# Writes the settings file that start scripts for Bitnami's image edit, format with and start from.
# A file that somebody else put there stays as it is.
set -e
. /etc/kafka/docker/configure
file=/opt/bitnami/kafka/config/server.properties
mark='# Written by setup.sh.'
if grep -qsxF "$mark" $file; then rm $file; fi
if [ ! -e $file ] && [ -w ${file%/*} ]; then
  /usr/bin/ottla --write-config $file
  echo "$mark" >> $file
fi
