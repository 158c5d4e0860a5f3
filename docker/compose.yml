# A cluster of three EagleDB masters and a replica of each on this machine:
#
#   docker compose --file docker/compose.yml up --build
#   redis-cli -c -p 7001 set foo bar
#   redis-cli -p 7001 cluster nodes                     # the primaries and their replicas
#   docker compose --file docker/compose.yml kill node-1    # its replica takes over; `start node-1` brings it back
#
# The nodes form the cluster by themselves, and are healthy when it serves all slots and the replicas have their data.
#
# Each node has two client ports, and tells a client the addresses that fit the port it came in at:
#
#   on this machine       127.0.0.1:7001 to 7006, the published ports
#   in other containers   node-1:6379 to node-6:6379, on the network below
#
# The ports are published only on loopback. For clients on other machines, set these variables in docker/.env:
#
#   REDISCLI_AUTH   the password, which redis-cli reads from there too; a node that has had one does not start without the variable
#   ANNOUNCE_IP     the address or name at which they reach this machine
#   PUBLISH_IP      the address to publish on, if ANNOUNCE_IP is a name or behind NAT; 0.0.0.0 for all
#
# The nodes have the preset "durable". EAGLEDB_PRESET=none keeps only its lossless failover and append-only files, and replies as Redis 7.0.
#
# Data stays in the volumes; `down --volumes` removes it. Metrics are on ports 9101 to 9106.

x-node: &node
  image: eagledb
  # node-1 builds the image for all nodes.
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  # PORT is the one that is published.
  command:
    - sh
    - -c
    - >-
      if [ -e has-password ] && [ -z "$${REDISCLI_AUTH+set}" ]; then
      echo "This node had a password. Set REDISCLI_AUTH, or set it to nothing to remove the password." >&2; exit 1; fi;
      if [ -n "$$REDISCLI_AUTH" ]; then touch has-password; else rm -f has-password; fi;
      exec docker-entrypoint.sh eagledb --preset ${EAGLEDB_PRESET:-durable} --cluster-enabled yes
      --cluster-form 3 1 node-1 node-2 node-3 node-4 node-5 node-6
      --cluster-announce-networks published,listen=$$PORT,host=${ANNOUNCE_IP:-127.0.0.1}
      --cluster-lossless yes --appendonly yes
      --requirepass "$$REDISCLI_AUTH"
      --metrics-port 9121 --metrics-bind 0.0.0.0
  healthcheck:
    test: [CMD-SHELL, "redis-cli cluster info | grep -q cluster_state:ok && redis-cli info health | grep -q health_ready:1"]
    interval: 2s
    timeout: 2s
    start_period: 2m
    retries: 5

services:
  node-1:
    <<: *node
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: runtime
      args:
        DEBIAN_IMAGE: ${DEBIAN_IMAGE:-debian:bookworm-slim}
        RUST_IMAGE: ${RUST_IMAGE:-rust:1.100-bookworm}
        BUILD: ${EAGLEDB_BUILD:-release}
        EAGLEDB_COMMIT: ${EAGLEDB_COMMIT:-}
        BINARY_IMAGE: ${BINARY_IMAGE:-build}
    environment: {PORT: 7001, REDISCLI_AUTH: null}
    ports:
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:7001:7001"
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:9101:9121"
    networks: {cluster: {ipv4_address: 172.28.7.11}}
    volumes: ["data-1:/data"]

  node-2:
    <<: *node
    environment: {PORT: 7002, REDISCLI_AUTH: null}
    ports:
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:7002:7002"
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:9102:9121"
    networks: {cluster: {ipv4_address: 172.28.7.12}}
    volumes: ["data-2:/data"]

  node-3:
    <<: *node
    environment: {PORT: 7003, REDISCLI_AUTH: null}
    ports:
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:7003:7003"
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:9103:9121"
    networks: {cluster: {ipv4_address: 172.28.7.13}}
    volumes: ["data-3:/data"]

  node-4:
    <<: *node
    environment: {PORT: 7004, REDISCLI_AUTH: null}
    ports:
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:7004:7004"
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:9104:9121"
    networks: {cluster: {ipv4_address: 172.28.7.14}}
    volumes: ["data-4:/data"]

  node-5:
    <<: *node
    environment: {PORT: 7005, REDISCLI_AUTH: null}
    ports:
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:7005:7005"
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:9105:9121"
    networks: {cluster: {ipv4_address: 172.28.7.15}}
    volumes: ["data-5:/data"]

  node-6:
    <<: *node
    environment: {PORT: 7006, REDISCLI_AUTH: null}
    ports:
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:7006:7006"
      - "${PUBLISH_IP:-${ANNOUNCE_IP:-127.0.0.1}}:9106:9121"
    networks: {cluster: {ipv4_address: 172.28.7.16}}
    volumes: ["data-6:/data"]

# The nodes have fixed addresses, so the addresses that clients have learnt stay valid. Other containers get one from the upper half.
networks:
  cluster:
    ipam:
      config:
        - subnet: 172.28.7.0/24
          gateway: 172.28.7.1
          ip_range: 172.28.7.128/25

volumes:
  data-1:
  data-2:
  data-3:
  data-4:
  data-5:
  data-6:
