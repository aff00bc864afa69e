#!/bin/bash
# setup.sh : the clients of the folder above
exec "$(dirname "$(readlink -f "$0")")/../setup.sh"
