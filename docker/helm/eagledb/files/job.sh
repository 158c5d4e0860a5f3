#!/usr/bin/env bash
# The chart's jobs. Each compares the running nodes with the values in its environment, so it can be run again after any failure.
#
#   inspect   before an upgrade: fails if the cluster is not fit for it, and changes nothing
#   prepare   after that: gives the nodes the new secrets, and drains the pods that will be deleted
#   reshape   after an upgrade: makes shards of the new pods
#   witness   after the installation for clients of Sentinel: adds the witness
#   check     helm test
#   run       waits for the cluster, and runs the command of eagledb that follows
#
# A pod is named by its number. No secret appears on a command line.
set -euo pipefail
count=$((SHARDS * (1 + REPLICAS)))
mapfile -t wanted < <(seq 0 $((count - 1)))
password=${REDISCLI_AUTH:-}
tls=()
[[ ! -d /run/tls ]] || tls=(--tls --cacert /run/tls/ca.crt --cert /run/tls/tls.crt --key /run/tls/tls.key)
# The pods of the cluster, those of them that answer, and the password that each accepts.
members=() running=() logins=()
# Why the last condition did not hold.
obstacle=

fail() {
  echo "$*" >&2
  exit 1
}

# call POD WORD...
call() (
  export REDISCLI_AUTH=${logins[$1]:-$password}
  [[ -n $REDISCLI_AUTH ]] || unset REDISCLI_AUTH
  # With the name of the user, a node that has no password yet accepts any.
  timeout 10 redis-cli "${tls[@]}" --user default -h "$NAME-$1.$DOMAIN" "${@:2}" 2>/dev/null | tr -d '\r'
)

# report POD info|nodes: a node with a port for its sentinel gives these only after another CLUSTER command.
report() { printf 'cluster myid\ncluster %s\n' "$2" | call "$1" | tail -n +2; }

# field NAME POD WORD...: a field of INFO.
field() { call "${@:2}" | sed -n "s/^$1://p"; }

# cluster_field NAME POD: a field of CLUSTER INFO.
cluster_field() { report "$2" info | sed -n "s/^$1://p"; }

# setting POD DIRECTIVE
setting() { call "$1" config get "$2" | tail -n +2; }

# configure POD DIRECTIVE VALUE...: one CONFIG SET, with each byte escaped.
configure() {
  local word line="config set"
  for word in "${@:2}"; do
    line+=" \"$(printf %s "$word" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')\""
  done
  [[ $(call "$1" <<<"$line") == OK ]] || fail "$NAME-$1 has not accepted $2."
}

# wait_for SECONDS CONDITION...
wait_for() {
  local end=$((SECONDS + $1)) said=
  until "${@:2}"; do
    ((SECONDS < end)) || fail "Giving up: $obstacle"
    [[ $obstacle == "$said" ]] || echo "Waiting: $obstacle"
    said=$obstacle
    sleep 2
  done
}

log_in() {
  local login
  for login in "$password" ${PREVIOUS_PASSWORD:+"$PREVIOUS_PASSWORD"}; do
    logins[$1]=$login
    [[ $(call "$1" ping) != PONG ]] || return 0
  done
  return 1
}

is_ready() { [[ $(field health_ready "$1" info health) == 1 ]]; }

# Finds the members. Kubernetes replaces pods from the highest number down, even if a lower one is missing. So only the last pods may
# be unready, as they are after an upgrade that has failed.
may_upgrade() {
  local pod unready=
  obstacle="$NAME-0 is not ready, or refuses this job. A new password needs previousPasswordSecret, and a new certificate needs an"
  obstacle+=" authority that the pods trust."
  log_in 0 && is_ready 0 || return 1
  mapfile -t members < <(report 0 nodes | sed -n "s/.*,$NAME-\([0-9]*\)\.${DOMAIN}[ ,].*/\1/p" | sort -nu)
  ((${#members[@]} > 0)) || return 1
  running=()
  for pod in "${members[@]}"; do
    ! log_in "$pod" || running+=("$pod")
    if ! is_ready "$pod"; then
      unready=$pod
    elif [[ -n $unready ]]; then
      obstacle="$NAME-$unready is not ready, so no other pod may restart."
      return 1
    fi
  done
}

# Fails if a new maxmemory, or a lower number of shards, leaves too little room for the data.
check_memory() {
  local pod used present
  present=$(cluster_field cluster_size 0)
  for pod in "${running[@]}"; do
    [[ $(setting "$pod" maxmemory-policy) == noeviction ]] || continue
    used=$(field used_memory "$pod" info memory)
    if ((present > SHARDS)); then
      used=$((used * present / SHARDS))
    elif [[ $(setting "$pod" maxmemory) == "$MAXMEMORY" ]]; then
      continue
    fi
    ((used < MAXMEMORY)) ||
      fail "A pod would need $used bytes, and the memory limit allows $MAXMEMORY. Raise it, or set --maxmemory in extraArgs."
  done
}

hash_of() { printf %s "$1" | sha256sum | cut -d ' ' -f 1; }

# All nodes accept the new password before any node sends it, and all send it before any refuses the old one.
change_password() {
  local pod rules=("#$(hash_of "$password")") changed=()
  [[ -z ${PREVIOUS_PASSWORD:-} ]] || rules+=("#$(hash_of "$PREVIOUS_PASSWORD")")
  for pod in "${running[@]}"; do
    if [[ $(call "$pod" acl getuser default | sed -nE 's/^[0-9a-f]{64}$/#&/p' | sort) != $(printf '%s\n' "${rules[@]}" | sort -u) ]]; then
      [[ $(call "$pod" acl setuser default "${rules[@]}") == OK ]] || fail "$NAME-$pod has not accepted the password."
      changed+=("$pod")
    fi
  done
  logins=()
  for pod in "${running[@]}"; do
    [[ -n $(setting "$pod" masteruser) ]] || configure "$pod" masterauth "$password"
  done
  for pod in "${changed[@]}"; do
    [[ $(call "$pod" acl setuser default resetpass "${rules[@]}") == OK ]] || fail "$NAME-$pod has not dropped its old password."
    echo "$NAME-$pod has the new passwords."
  done
}

links_have_secret() {
  local pod
  for pod in "${running[@]}"; do
    obstacle="$NAME-$pod has links without the new bus secret. Nodes outside this release need it too."
    [[ $(report "$pod" info | grep -cE '^cluster_bus_links_with(out|_second)_secret:0$') == 2 ]] || return 1
  done
}

# The steps of "The bus secret" in eagle-server/docs/security.md. The links stay open.
change_bus_secret() {
  local pod old changed=()
  for pod in "${running[@]}"; do
    old=$(setting "$pod" cluster-bus-secret)
    [[ $old != "$BUS_SECRET" ]] || continue
    # A node that derives its secret from the password may still have links without it.
    [[ -n $old && $(cluster_field cluster_bus_links_without_secret "$pod") == 0 ]] || configure "$pod" cluster-bus-secret-required no
    configure "$pod" cluster-bus-second-secret "$BUS_SECRET"
    changed[pod]=$old
  done
  for pod in "${!changed[@]}"; do
    configure "$pod" cluster-bus-secret "$BUS_SECRET" cluster-bus-second-secret "${changed[pod]}"
    echo "$NAME-$pod has the new bus secret."
  done
  wait_for 60 links_have_secret
  for pod in "${running[@]}"; do
    configure "$pod" cluster-bus-second-secret "" cluster-bus-secret-required yes
  done
}

# With a preset, a pod requires the secret that it derives from the password as soon as it starts. So pods that run without a bus secret
# get the same one first.
close_open_bus() {
  local pod
  for pod in "${running[@]}"; do
    # Without that requirement, an earlier job has not finished.
    if [[ -z $(setting "$pod" cluster-bus-secret) || $(setting "$pod" cluster-bus-secret-required) == no ]]; then
      BUS_SECRET=$(hash_of "eagledb bus $password") change_bus_secret
      return
    fi
  done
}

# Whether each shard has its replicas, and no command has left its work unfinished.
has_shape() {
  local nodes lease primary
  obstacle="the cluster does not have $SHARDS shards with $REPLICAS replicas each."
  nodes=$(report 0 nodes) && lease=$(call 0 cluster lease status) || return 1
  [[ $(cluster_field cluster_size 0) == "$SHARDS" && ! $lease =~ [0-9a-f]{40} ]] || return 1
  while read -r primary; do
    [[ $(grep -c " $primary " <<<"$nodes") == "$REPLICAS" ]] || return 1
  done < <(awk 'NF > 8 { print $1 }' <<<"$nodes")
}

all_are_ready() {
  local pod
  for pod in "${wanted[@]}"; do
    obstacle="$NAME-$pod is not ready."
    is_ready "$pod" || return 1
  done
}

# The same upgrade may restart the pods, and slots should not move meanwhile.
is_at_rest() {
  local pod uptime
  for pod in "${wanted[@]}"; do
    obstacle="$NAME-$pod is not ready, or has only just started."
    uptime=$(field uptime_in_seconds "$pod" info server)
    ((${uptime:-0} > 30)) || return 1
    # A pod that was drained for an upgrade which then failed is ready only when it is added again.
    is_ready "$pod" || [[ $(cluster_field cluster_form_state "$pod") == stopped ]] || return 1
  done
}

scale() {
  local names=("${wanted[@]/#/$NAME-}")
  for _ in 1 2 3 4 5; do
    ! eagledb cluster scale "${names[@]/%/.$DOMAIN:6379}" --replicas "$REPLICAS" --yes --host "$NAME-0.$DOMAIN" --port 6379 "${tls[@]}" ||
      return 0
    sleep 10
  done
  fail "The cluster does not have its new shape yet. Repeat the upgrade to continue."
}

is_up() {
  obstacle="the cluster is not up."
  [[ $(cluster_field cluster_state 0) == ok ]]
}

# The witness is the pod after those with data.
has_witness() {
  obstacle="$NAME-$count has not joined as the witness."
  [[ $(cluster_field cluster_known_nodes "$count") != 1 ]] ||
    eagledb cluster add "$NAME-$count.$DOMAIN:6379" --yes --host "$NAME-0.$DOMAIN" --port 6379 "${tls[@]}" || return 1
  [[ $(call "$count" sentinel ckquorum "$SENTINEL") == OK* ]]
}

case $1 in
  witness)
    wait_for 3600 is_up
    wait_for 3600 has_witness
    ;;
  run)
    wait_for 3600 is_up
    exec eagledb "${@:2}" --host "$NAME-0.$DOMAIN" --port 6379 "${tls[@]}"
    ;;
  inspect | prepare)
    # Some deployment tools run this job before the installation too. Then DNS works, and knows no pod.
    if ! getent hosts "$DOMAIN" >/dev/null && getent hosts "kubernetes.default.${DOMAIN#*.*.}" >/dev/null && ! log_in 0; then
      exit 0
    fi
    wait_for 60 may_upgrade
    [[ -z ${MAXMEMORY:-} ]] || check_memory
    [[ $1 == prepare ]] || exit 0
    [[ -z ${PRESET:-} || -z $password || -n ${BUS_SECRET:-} ]] || close_open_bus
    # In this order, a node never starts to derive a bus secret that is about to be replaced.
    [[ -z ${BUS_SECRET:-} ]] || change_bus_secret
    [[ -z $password ]] || change_password
    [[ -n ${SENTINEL:-} ]] || ((members[-1] < count)) || scale
    ;;
  reshape)
    has_shape || wait_for 3600 is_at_rest
    has_shape || scale
    [[ -z ${SENTINEL:-} ]] || wait_for 600 has_witness
    ;;
  check)
    wait_for 120 all_are_ready
    wait_for 60 has_shape
    eagledb cluster status --host "$NAME-0.$DOMAIN" --port 6379 "${tls[@]}"
    key=helm-test:$RANDOM$RANDOM pods=(0 $((count - 1)))
    if [[ -n ${SENTINEL:-} ]]; then
      wait_for 60 has_witness
      # A replica would refuse the writes.
      pods=(0 0)
      [[ $(field role 0 info replication) == master ]] || pods=(1 1)
    fi
    [[ $(call "${pods[0]}" -c set "$key" written nx ex 60) == OK && $(call "${pods[1]}" -c getdel "$key") == written ]] ||
      fail "A key could not be written and read."
    ;;
esac
