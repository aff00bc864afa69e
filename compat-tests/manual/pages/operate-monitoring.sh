# shellcheck shell=bash
ottla --ephemeral &
until curl -fs localhost:9664/health; do sleep 0.2; done
