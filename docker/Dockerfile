# The EagleDB image: build stage, then a small runtime with one binary and two scripts. It needs BuildKit.
#
#   docker build --file docker/Dockerfile --build-arg EAGLEDB_COMMIT=$(git rev-parse HEAD) --tag eagledb .
#
# Where no images can be pulled, docker/base-from-debian.sh makes the stages' bases from Debian
# packages and builds this file on them.
ARG DEBIAN_IMAGE=debian:bookworm-slim
ARG RUST_IMAGE=rust:1.100-bookworm
# The stage or image the binary is taken from, at /usr/local/bin/eagledb, with its licences in /usr/share/doc/eagledb.
ARG BINARY_IMAGE=build

FROM ${RUST_IMAGE} AS build
RUN { command -v rsync && command -v python3 && pkg-config --exists openssl; } \
 || { apt-get update && apt-get install --yes --no-install-recommends libssl-dev pkg-config python3 rsync; }
# `release` is one plain build. `optimised` is two longer ones, and gives a faster server.
ARG BUILD=release
RUN [ "$BUILD" = release ] \
 || { rustup component add llvm-tools && apt-get update && apt-get install --yes --no-install-recommends redis-tools; }
# Dockerfile.dockerignore lists the sources.
COPY . /source
# The commit that --version and INFO show. The context has no .git.
ARG EAGLEDB_COMMIT
ARG TARGETPLATFORM
# Cargo finds changes by the times of files, and all checkouts share this cache. So only files with other contents are copied into it.
RUN --mount=type=cache,id=eagledb-$TARGETPLATFORM,target=/build,sharing=locked \
    --mount=type=cache,id=eagledb-crates,target=/usr/local/cargo/registry,sharing=locked \
    rsync --recursive --links --perms --checksum --delete --exclude /target /source/ /build && cd /build \
 && if [ "$BUILD" = release ]; then cargo build --release --locked --package eagledb; else eagle-server/package/optimise.sh; fi \
 && install "target/$BUILD/eagledb" /usr/local/bin/eagledb \
 && install -D --mode 644 LICENSE /usr/share/doc/eagledb/copyright \
 && eagle-server/package/notices.py >/usr/share/doc/eagledb/NOTICES

FROM ${BINARY_IMAGE} AS binary

FROM ${DEBIAN_IMAGE} AS runtime
# redis-cli is what one looks at a server with, and what health checks run. The server needs libssl, and buckets need the usual
# authorities. The base may have all three.
RUN { command -v redis-cli && ldconfig -p | grep libssl.so.3 && test -s /etc/ssl/certs/ca-certificates.crt; } \
 || { apt-get update && apt-get install --yes --no-install-recommends ca-certificates libssl3 redis-tools && rm -rf /var/lib/apt/lists/*; }
# The numbers are those of the official Redis image, so that its volumes can be taken over. Whoever the container is run as
# may write to /data; the files there are their owner's alone. redis-tools has made a user of that name with another number.
RUN { ! getent passwd redis || userdel redis; } && { ! getent group redis || groupdel redis; } \
 && groupadd --system --gid 999 redis \
 && useradd --system --uid 999 --gid redis --home-dir /data --shell /usr/sbin/nologin redis \
 && install --directory --owner=redis --group=redis --mode=1777 /data
COPY --from=binary /usr/local/bin/eagledb /usr/local/bin/eagledb
COPY --from=binary /usr/share/doc/eagledb /usr/share/doc/eagledb
# Scripts and charts that call the server by its usual names find it.
RUN ln -s eagledb /usr/local/bin/redis-server && ln -s eagledb /usr/local/bin/valkey-server \
 && ln -s /usr/bin/redis-benchmark /usr/local/bin/valkey-benchmark
COPY docker/valkey-cli.sh /usr/local/bin/valkey-cli
COPY docker/entrypoint.sh /usr/local/bin/docker-entrypoint.sh
# The modes of copied files depend on the umask of the clone.
RUN chmod -R a+rX /usr/local/bin/valkey-cli /usr/local/bin/docker-entrypoint.sh /usr/share/doc/eagledb
# However the server is started: without a password it admits other containers, but no public address.
ENV EAGLEDB_DEFAULTS="protected-mode private"
VOLUME /data
WORKDIR /data
EXPOSE 6379 16379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["eagledb"]

# By its earlier name.
FROM runtime AS tools
