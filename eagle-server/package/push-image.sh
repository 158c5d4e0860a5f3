#!/usr/bin/env bash
# Pushes the images of a release, and joins them under the name that the release's chart uses. Run `docker login` first.
#
# usage: eagle-server/package/push-image.sh FOLDER     (with the files that release.sh has made)
set -euo pipefail
cd "${1:?name the folder of the release}"
sha256sum --check --ignore-missing SHA256SUMS
parts=()
for file in eagledb-*-image-*.tar.gz; do
  image=$(docker load --input "$file" | sed -n 's/^Loaded image: //p')
  architecture=${file##*-}
  parts+=("$image-${architecture%.tar.gz}")
  docker tag "$image" "${parts[-1]}"
  docker push "${parts[-1]}"
done
docker manifest create --amend "$image" "${parts[@]}"
docker manifest push "$image"
