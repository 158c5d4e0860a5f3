//! Several nodes: topology, failover, moved slots, redirection and forwarding.

mod client_networks;
mod cluster_later;
mod cluster_replicas;
mod cross_slot;
mod differential_cluster;
mod failures;
mod forwarding;
mod killed_clients;
mod late_requests;
mod local_cluster;
mod migrate;
mod mixed;
mod namespace;
mod one_order_cluster;
mod order_cluster;
mod proxy;
mod proxy_caching;
mod proxy_channels;
mod proxy_login;
mod proxy_sessions;
mod proxy_whole;
mod redis_cli;
mod replica_validity;
mod slot_moves;
mod tls_cluster;
