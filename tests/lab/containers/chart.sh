#!/usr/bin/env bash
# Runs the Helm chart under Kubernetes' API server and controllers, with a stand-in for the kubelet.
#
# usage: tests/lab/containers/chart.sh SERVER OLD_SERVER [secrets|scaling|failures|upgrade|preset|cache|sentinel|archive]...
#
# OLD_SERVER is the binary of 1fe4b59, which tests/lab/upgrade/build.sh builds. It needs root, iproute2, openssl and redis-cli.
# Without kube-apiserver, it installs Kubernetes, etcd and helm from conda-forge with micromamba. After a failure, the logs stay.
set -euo pipefail
declare -A servers=([new]=$(realpath "${1:?name the server}") [old]=$(realpath "${2:?name the server of 1fe4b59}"))
here=$(realpath "$(dirname "$0")")
cd "$here/../../.."
if ! command -v kube-apiserver >/dev/null; then
  tools=$PWD/target/kubernetes
  [[ -d $tools ]] || micromamba create --yes --quiet --prefix "$tools" --channel conda-forge kubernetes-{server,client,helm} etcd
  PATH=$tools/bin:$PATH
fi
command -v weed >/dev/null || PATH=$(redis-tests/peers.sh --seaweedfs):$PATH
work=$(mktemp -d)
chmod 755 "$work"
echo "The logs are in $work."
for image in new old; do
  install -D "${servers[$image]}" "$work/images/$image/eagledb"
  install docker/entrypoint.sh "$work/images/$image/docker-entrypoint.sh"
  install "$(command -v redis-cli)" "$work/images/$image"
done
cp -R docker/helm/eagledb "$work/chart"
git archive --prefix old-chart/ 1fe4b59:docker/helm/eagledb | tar -x -C "$work"
# The network, the mounts and all processes end with these namespaces.
unshare --net --mount --pid --fork --kill-child --mount-proc --wd "$work" \
  env -i PATH="$PATH" HOME="$work" python3 -Bu "$here/chart.py" "${@:3}"
rm -r "$work"
echo "all well"
