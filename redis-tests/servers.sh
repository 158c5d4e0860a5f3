# Sourced by run.sh: the servers under test.

# is_forwarding MODE: whether the suite talks to a node that forwards.
is_forwarding() { [[ $1 == namespace || $1 == proxy || $1 == replica ]]; }

# is_reference: whether the server under test is a Redis or a Valkey, which has none of EagleDB's own options.
is_reference() { [[ ${binary##*/} == redis-server* || ${binary##*/} == valkey-server* ]]; }

# start_server MODE: one fresh server per file, so that a crash costs one file only. If it fails, the port may be another server's.
start_server() {
  dir=$(mktemp -d) port=$first_port
  local cluster=no allowed=yes
  [[ $1 != cluster && $1 != service ]] || cluster=yes
  [[ $1 != nodebug ]] || allowed=no
  : >"$log.server"
  # As a shell reads them: '""' is an empty value.
  local server_args=()
  eval "server_args=($server_options)"
  [[ $1 != service ]] || server_args+=(--cluster-sentinel-name main --cluster-sentinel-port $((port + 1)))
  if is_forwarding "$1"; then
    start_nodes "$1" "${server_args[@]}"
    return
  fi
  "$binary" --port "$port" --bind 127.0.0.1 --dir "$dir" --save "" --cluster-enabled $cluster \
    --enable-protected-configs $allowed --enable-debug-command $allowed --enable-module-command $allowed \
    "${server_args[@]}" >"$log.server" 2>&1 &
  server=$!
  await_ready 1 || return
  [[ $cluster == no ]] || redis-cli -p "$port" cluster addslotsrange 0 16383 >/dev/null
  [[ $1 != cluster ]] || await_cluster "$port"
  [[ $1 != service ]] || await_text $((port + 1)) status=ok info sentinel
}

# await_ready COUNT: fails unless that many servers have started. It waits a minute, as the machine may be busy with the other modes.
await_ready() {
  local process
  for _ in {1..1200}; do
    (($(grep -c 'Ready to accept connections' "$log.server") < $1)) || return 0
    for process in $server; do
      kill -0 "$process" 2>/dev/null || return 1
    done
    sleep 0.05
  done
  return 1
}

# await_text PORT TEXT WORD...: repeats a command until its reply has the text.
await_text() {
  for _ in {1..1200}; do
    [[ $(redis-cli -p "$1" "${@:3}") == *"$2"* ]] && break
    sleep 0.05
  done
}

await_cluster() { await_text "$1" cluster_state:ok cluster info; }

# start_nodes MODE OPTION...: two nodes. The suite talks to the first, and the second has the keys. They have a minute of patience with
# each other, as the machine may be busy.
start_nodes() {
  local mode=$1 node routing=(--cluster-routing proxy)
  shift
  [[ $mode != namespace ]] || routing=(--user-namespaces default=suite)
  server=
  for node in 0 1; do
    mkdir "$dir/$node"
    "$binary" --port $((port + node)) --bind 127.0.0.1 --dir "$dir/$node" --save "" --cluster-enabled yes "${routing[@]}" \
      --cluster-databases 16 --enable-protected-configs yes --enable-debug-command yes --repl-diskless-sync-delay 0 \
      --cluster-proxy-timeout 60000 --cluster-node-timeout 60000 "$@" >>"$log.server" 2>&1 &
    server+=" $!"
  done
  await_ready 2 || return
  {
    # In a namespace, the first node can serve slots too: none of the suite's keys is in these.
    local own=0
    [[ $mode != namespace ]] || { own=8192 && redis-cli -p "$port" cluster addslotsrange 0 $((own - 1)); }
    redis-cli -p $((port + 1)) cluster addslotsrange $own 16383
    redis-cli -p "$port" cluster meet 127.0.0.1 $((port + 1))
    await_cluster "$port"
    await_cluster $((port + 1))
    if [[ $mode == replica ]]; then
      redis-cli -p "$port" cluster replicate "$(redis-cli -p $((port + 1)) cluster myid)"
      await_text "$port" master_link_status:up info replication
    fi
  } >>"$log.server" 2>&1
}

stop_server() {
  local process
  for process in $server; do
    kill -9 "$process" 2>/dev/null || echo "the server died" >>"$log"
    wait "$process" 2>/dev/null || true
  done
  server=
  rm -rf "$dir"
}
