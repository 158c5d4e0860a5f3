//! The public paths of released versions, for items that live elsewhere now. Programs that name them keep compiling.
//!
//! The list is frozen: no name leaves, and none is added. The server's own code uses the inner crates directly.

use eagle_core::store::{Guard, Keyspace};

pub mod acl {
    pub use eagle_acl::{
        AccessRequest, AccessRequest as Request, Acl, Catalogue, ChannelUse, CommandRow,
        DatabaseUse, Databases, Declaration, Denial, DenialContext, DenialContext as Place,
        Identity, KeyUse, Log, LogEntry, Numbered, Reason, RuleError, Selector, User,
    };
}

pub mod cluster {
    pub use eagle_cluster::{
        Cluster, Entrance, Listener, Namespace, NetworkAddress, NodeFlags, NodeId, NodeIndex,
        Ports, ReplicationView, SLOT_COUNT, SlotCleaner, SlotSet, Topology, TopologyNode,
        TopologySource, parted,
    };

    pub mod address {
        pub use eagle_cluster::address::{HostName, HumanName, IpText, NAME_BYTES_MAX};
    }

    pub mod bus {
        pub use eagle_cluster::bus::{
            Body, DecodeError, Extension, FrameError, FrameSplitter, GossipEntry, HEADER_BYTES,
            Header, Heartbeat, MessageFlags, MessageKind, PUBLISH_BYTES_MAX, SlotClaim, decode,
            encode,
        };

        pub mod shell {
            pub use eagle_cluster::bus::shell::{accept_all, tick};
        }
    }

    pub mod config_file {
        pub use eagle_cluster::config_file::{
            BUS_PORT_OFFSET, ClusterFile, NodeLine, OpenSlot, ParseError,
        };
    }

    pub mod config_store {
        pub use eagle_cluster::config_store::{ConfigStore, OpenError};
    }

    pub mod migrate {
        pub use eagle_cluster::migrate::{
            Credentials, Item, Report, SlotClaim, SlotsInTransfer, SocketCache, Target, Transfer,
            TransferError,
        };
    }

    pub mod moves {
        pub use eagle_cluster::moves::{
            Inbound, Job, Jobs, Move, Phase, Role, SavedMoves, Stage, Status, parse_ranges,
            ranges_text,
        };
    }

    pub mod proxy {
        pub use eagle_cluster::proxy::{
            Address, Answered, Channel, Dialect, EXEC_ABORTED, Fate, ForwardedRequest,
            ForwardedRequest as Request, Held, Host, Link, LinkError, Login, NamedScript, Order,
            Owner, Peer, Pool, ProxyShared, Redirection, Relay, Subject, Ticket, encode,
            encode_transaction, encode_unblock, failure, is_outage,
        };
    }

    pub mod route {
        pub use eagle_cluster::route::{
            CROSS_NODE, CROSS_NODE_TRANSACTION, CROSS_SLOT, DOWN, DOWN_READ_ONLY, Route,
            RoutedCommand as Request, RoutedCommand, TRY_AGAIN, UNBOUND, redirection,
            redirection_for, route, route_joining, towards,
        };
    }

    pub mod slot_tag {
        pub use eagle_cluster::slot_tag::slot_tag;
    }

    pub mod start {
        pub use eagle_cluster::start::{DIRECTIVES, Running, apply_config, start};
    }

    pub mod state {
        pub use eagle_cluster::state::{
            AdminError, ClusterState, Config, Direction, Effect, Handover, Health, LinkId,
            LinkReport, LogLevel, NOT_NOW, NodeEndpoint, PreferredEndpoint, ReplicationView,
            SetSlot, ShardNode, ShardReport, SlotRange, SlotsReport, Takeover,
        };
    }
}

pub mod config {
    pub use eagle_base::config::{
        ByteBound, Caller, CertificateUser, Change, Choice, ClientCertificates, Config, Dialect,
        EndpointType, EventClasses, EvictionPolicy, Fsync, Live, LogLevel, Manners, MetricsTls,
        OutputLimit, OutputLimits, Permission, Product, Refusal, Reject, Routing, SavePoint,
        Secret, SetError, SignalShutdown, Snapshot,
    };

    pub mod client_networks {
        pub use eagle_base::config::client_networks::{
            ClientNetwork, ClientNetworks, NETWORKS_MAX, is_host, is_network_name,
        };
    }

    pub mod command_line {
        pub use eagle_base::config::command_line::{
            Invocation, REDIS_VERSION, Sources, help_text, test_memory_usage, version_text,
            version_text_of,
        };
    }

    pub mod dialect {
        pub use eagle_base::config::dialect::{Dialect, ErrorOverflow, Manners, Product};
    }

    pub mod directive {
        pub use eagle_base::config::directive::{Directive, Flags, all, find};
    }

    pub mod elsewhere {
        pub use eagle_base::config::elsewhere::has_command;
    }

    pub mod file {
        pub use eagle_base::config::file::{
            ConfigError, Startup, Surroundings, TEXT_BYTES_MAX, UserCheck, load,
        };
    }

    pub mod kind {
        pub use eagle_base::config::kind::{
            ByteBound, Choice, INT_MAX, INT_MIN, Int, LONG_MAX, Line, Memory, MemoryOrPercent,
            Number, Octal, OneOf, OneOfFirst, PORT, Password, Reject, SIZE_MAX, Secret, TEXT, Text,
            ValueSyntax as Kind, ValueSyntax, YesNo, choice, int, memory, memory_words,
        };
    }

    pub mod live {
        pub use eagle_base::config::live::{
            Caller, Change, Live, Refusal, SetError, Snapshot, matching,
        };
    }

    pub mod rewrite {
        pub use eagle_base::config::rewrite::rewrite;
    }

    pub mod special {
        pub use eagle_base::config::special::{
            BindAddress, BindAddresses, Directory, EventClasses, EventLetters, OomScores,
            OutputLimit, OutputLimits, OutputLimitsByClass, Percentiles, PrimaryAddress,
            PrimaryHostPort, SavePoint, SavePoints, ShutdownWord, ShutdownWords, SignalShutdown,
            UserNamespace, UserNamespaces, is_namespace, os_error_text,
        };
    }

    pub mod topic {
        pub use eagle_base::config::topic::{
            Assignment, CertificateUser, ClientCertificates, Clients, Cluster, Debug, DisklessLoad,
            Encoding, EndpointType, EvictionPolicy, Fsync, Inert, LogFormat, LogLevel, LogTime,
            Memory, MetricsTls, Monitoring, Network, OldestRedis, OomScoreAdjust, POOL_NAME,
            Permission, Persistence, Pool, PoolLog, Process, PropagationError, ProxyScope,
            PubsubDefault, Replication, Routing, RoutingClient, SNAPSHOT_NAME, SanitizeDump,
            Security, ShowKeys, Supervision, SyslogFacility, Tls, VersionCheck, pool_beside,
        };
    }
}

pub mod metrics {
    pub use eagle_metrics::{
        BUCKETS, CommandCounters, CommandTotals, Counter, DefragStats, Distribution, ErrorStats,
        KeySizes, Latencies, LatencyEvent, LatencyMonitor, Peak, Rate, Rates, SlotStats, SlotUsage,
        SlowEntry, Slowlog, Stats, WorkerStats, bucket_bound_us,
    };

    pub mod export {
        pub use eagle_metrics::export::{CONTENT_TYPE, Exposition, MetricKind as Kind, MetricKind};
    }

    pub mod health {
        pub use eagle_metrics::health::{
            DiskSpace, KnownReplicas, Level, Measured, Refusals, Signs, listed,
        };
        pub use eagle_metrics::released_health::{
            ReleasedFinding as Finding, ReleasedJudgement as Judgement, ReleasedReason as Reason,
        };
    }

    pub mod http {
        pub use eagle_metrics::http::{Monitoring, Pages};
    }

    pub mod info {
        pub use eagle_metrics::info::Report;
    }

    pub mod key_sizes {
        pub use eagle_metrics::key_sizes::{Bins, Counts, KeySizes, TYPE_NAMES, add, bin_name};
    }

    pub mod page {
        pub use eagle_metrics::page::{Content, is_loopback};
    }

    pub mod process {
        pub use eagle_metrics::process::{
            CpuTimes, available_bytes, cpu_times, machine_bytes, main_thread_times, resident_bytes,
        };
    }

    pub mod tap {
        pub use eagle_metrics::tap::{KeyName, Tap};
    }

    pub mod timeline {
        pub use eagle_metrics::timeline::{
            Change, Excerpt, Figures, Mark, SAMPLE_S, Timeline, TimelineFile, Tone, names,
        };
    }
}

pub mod persist {
    pub use eagle_persist::{Loading, Saving};

    pub mod aof {
        pub use eagle_persist::aof::{
            AofPlace, AofPlace as Place, AppendLog, Durable, Figures, FoundFiles as Found,
            FoundFiles, Job, Manifest, ManifestError, Mode, OnDisk, Part, Terms, leave, leave_late,
        };

        pub mod form {
            pub use eagle_persist::aof::form::{Flaw, Scan, Scanner};
        }

        pub mod found {
            pub use eagle_persist::aof::found_files::{FoundFiles as Found, FoundFiles, ns};
        }

        pub mod found_files {
            pub use eagle_persist::aof::found_files::{FoundFiles as Found, FoundFiles, ns};
        }

        pub mod manifest {
            pub use eagle_persist::aof::manifest::{
                AofPlace, AofPlace as Place, BaseForm, Manifest, ManifestError, Part,
            };
        }

        pub mod read {
            pub use eagle_persist::aof::read::{Fault, Requests};
        }

        pub mod requests {
            pub use eagle_persist::aof::requests::{load_library, select, stamp, write_key};
        }

        pub mod tail {
            pub use eagle_persist::aof::tail::cut_back;
        }

        pub mod written {
            pub use eagle_persist::aof::written::{Ledger, Resume, Standing, StreamEnd, standing};
        }
    }

    pub mod encoder {
        pub use eagle_persist::encoder::Spelling;
    }

    pub mod lineage {
        pub use eagle_persist::lineage::{LOADING, follow, is_left, is_place, leave};
    }

    pub mod load {
        pub use eagle_persist::load::{
            LoadError, Loaded, Marks, Options, StreamPosition, fingerprint, is_short_fingerprint,
            load, load_from, marks_of, stream_of,
        };
    }

    pub mod loading {
        pub use eagle_persist::loading::{
            LoadGuard, LoadGuard as Turn, Loading, Progress, percent_of,
        };
    }

    pub mod rdb {
        pub use eagle_rdb::{
            Compression, DecodeError, Format, HashForm, Lack, LeftOut, PackedHashLimits, VERSION,
            VERSION_ACTIVE, VERSION_MAX, VERSION_TIMED, VERSION_VALKEY, Value, Versions,
        };

        pub mod array {
            pub use eagle_rdb::array::{ARRAY, ArrayImage, double_of, read, write};
        }

        pub mod convert {
            pub use eagle_rdb::convert::{
                Converted, alternative, convert, is_readable, padded, with_room,
            };
        }

        pub mod crc64 {
            pub use eagle_rdb::crc64::{Running, checksum};
        }

        pub mod cursor {
            pub use eagle_rdb::cursor::Cursor;
        }

        pub mod double {
            pub use eagle_rdb::double::{read_binary, read_text, write_binary};
        }

        pub mod dump {
            pub use eagle_rdb::dump::{
                DumpError, form_name, open, open_of, read, read_kind, read_of, read_unchecked,
                seal, seal_for, version,
            };
        }

        pub mod element {
            pub use eagle_rdb::element::Element;
        }

        pub mod error {
            pub use eagle_rdb::error::DecodeError;
        }

        pub mod format {
            pub use eagle_rdb::format::{Format, Lack, LeftOut, Versions};
        }

        pub mod function {
            pub use eagle_rdb::function::{OPCODE, OPCODE_OLD, each, read, write};
        }

        pub mod integer {
            pub use eagle_rdb::integer::{canonical, text};
        }

        pub mod intset {
            pub use eagle_rdb::intset::members;
        }

        pub mod keyspace {
            pub use eagle_rdb::keyspace::{store_value, write_value, write_value_for};
        }

        pub mod length {
            pub use eagle_rdb::length::{Length, read, read_count, read_number, read_plain, write};
        }

        pub mod list {
            pub use eagle_rdb::list::{NodeLimits, write};
        }

        pub mod listpack {
            pub use eagle_rdb::listpack::{
                ELEMENT_OVERHEAD_BYTES_MAX, Elements, ListpackWriter, ListpackWriter as Writer,
                WRITTEN_BYTES_MAX, elements,
            };
        }

        pub mod lzf {
            pub use eagle_rdb::lzf::{Plain, Window, compress, decompress};
        }

        pub mod packed_string {
            pub use eagle_rdb::packed_string::{PackedString, Unpacking};
        }

        pub mod read_error {
            pub use eagle_rdb::read_error::{FileAuthor, FileAuthor as Writer, ReadError, guess};
        }

        pub mod reader {
            pub use eagle_rdb::read_error::ReadError;
            pub use eagle_rdb::reader::{Key, Reader, Record};
        }

        pub mod stream {
            pub use eagle_rdb::stream::{Form, read, read_counting, write};
        }

        pub mod string {
            pub use eagle_rdb::string::{Compression, Whole, read, read_whole, write, write_apart};
        }

        pub mod timed_hash {
            pub use eagle_rdb::timed_hash::TimedField;
        }

        pub mod value {
            pub use eagle_rdb::value::{
                FieldValue, HashForm, PackedHashLimits, Value, write_hash, write_intset, write_set,
                write_stream, write_string, write_string_apart, write_timed_hash, write_zset,
            };
        }

        pub mod writer {
            pub use eagle_rdb::writer::{RdbWriter, RdbWriter as Writer, Use};
        }

        pub mod ziplist {
            pub use eagle_rdb::ziplist::{Elements, elements};
        }

        pub mod zipmap {
            pub use eagle_rdb::zipmap::{Pairs, pairs};
        }
    }

    pub mod saving {
        pub use eagle_persist::saving::{Past, SaveGuard, SaveGuard as Turn, Saving};
    }

    pub mod snapshot {
        pub use eagle_persist::snapshot::{
            Cut, Form, NUMBER_NOTE, Notes, POOL_NOTE, Parts, Pause, Plan, Progress, pool_name,
            stream, stream_notes, temporary, write,
        };
    }
}

pub mod pressure {
    pub use crate::memory::pressure::{Demand, Pressure, Walk, reason};
}

pub mod script {
    pub use eagle_script::{
        Busy, CommonEngine, CommonGuard, Engines, Failure, Finished, Function, Given, Host,
        KillError, Libraries, Library, Policy, Present, REDIS_VERSION, Refusal, Registry,
        ReplyErrors, Returned, Running, Script, ScriptError, ScriptFlags, Sha, Shared,
        SlowScript as Run, SlowScript, Source, Sources, sha_text, sha1_hex,
    };
}

pub mod shutdown {
    pub use crate::node::shutdown::{EndSignal, SIGNALS, Scheduled, Shutdown, ShutdownRequest};
}

pub mod tls {
    pub use eagle_tls::{
        Accepted, Acceptor, BlockingStream, ClientFiles, Connector, Context, Count,
        HANDSHAKE_TIME_MAX, Handshake, LiveTls, RECORD_BYTES_MAX, Records, Stream, Summary, Tally,
        Wire,
    };
}

/// Keeps `node.proxy_links` of earlier releases. A field of `Node` itself would break the latest release's patterns.
impl std::ops::Deref for crate::node::Node {
    type Target = eagle_cluster::proxy::ProxyShared;

    fn deref(&self) -> &Self::Target {
        &self.proxy_shared
    }
}

impl crate::pubsub::Broker {
    pub fn turn(&self) -> crate::pubsub::PublishGuard<'_> {
        self.lock()
    }
}

impl crate::repl::History {
    pub fn take_over(&self, keyspace: &Keyspace, guard: &Guard) {
        self.become_primary(keyspace, guard);
    }
}
