# shellcheck shell=bash
# Source this file in bash or zsh, from the repository's root. Its functions take node ids, and stand in for a service manager.

start_node() {
  local id
  mkdir -p nodes
  for id in "$@"; do
    ottla --config "examples/three-nodes/$id.properties" >> "nodes/$id.log" 2>&1 &
    node_pids[id]=$!
  done
}

# Waits until all replicas are in sync and the quorum can spare a voter.
await_node() {
  local id
  for id in "$@"; do
    until curl -fs "localhost:966$id/health/restart"; do sleep 0.2; done
  done
}

stop_node() { end_nodes TERM "$@"; }

kill_node() { end_nodes KILL "$@"; }

end_nodes() {
  local id signal=$1
  shift
  for id in "$@"; do kill -s "$signal" "${node_pids[id]}"; done
  for id in "$@"; do wait "${node_pids[id]}" || true; done
}
