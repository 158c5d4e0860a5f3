#!/usr/bin/env bash
# Checks the Helm chart without Kubernetes: `tests/lab/chart/run.sh SERVER`. It needs root, iproute2, curl and redis-cli.
# Without helm, it installs that from conda-forge with micromamba.
set -euo pipefail
server=$(realpath "${1:?usage: run.sh SERVER}")
cd "$(dirname "$0")/../../.."
if ! command -v helm >/dev/null; then
  [[ -x target/helm/bin/helm ]] || micromamba create --yes --quiet --prefix "$PWD/target/helm" --channel conda-forge kubernetes-helm
  PATH=$PWD/target/helm/bin:$PATH
fi
options=(docker/helm/eagledb --set passwordSecret=secret --set busSecret=secret --set-json 'extraArgs=["--cluster-node-timeout", 3000]')
helm lint --strict "${options[@]}"
# The network, the mounts and all processes end with these namespaces.
helm template db "${options[@]}" | unshare --net --mount --pid --fork --kill-child --mount-proc python3 tests/lab/chart/pods.py "$server"
