//! Names that released versions have, and that the code itself no longer uses. Programs that link the crates must go on
//! compiling.

use std::any::type_name;

use eagle_server::persist::{aof, loading, rdb, saving};
use eagle_server::{acl, cluster, metrics, node, pubsub, repl, script, tracking};

#[test]
fn former_names_mean_the_present_types() {
    for (former, present) in [
        (type_name::<acl::Place>(), "DenialContext"),
        (type_name::<acl::Request>(), "AccessRequest"),
        (type_name::<cluster::proxy::Request>(), "ForwardedRequest"),
        (type_name::<cluster::route::Request>(), "RoutedCommand"),
        (type_name::<metrics::export::Kind>(), "MetricKind"),
        (type_name::<node::Told>(), "OwnInvalidations"),
        (type_name::<aof::Found>(), "FoundFiles"),
        (type_name::<aof::found::Found>(), "FoundFiles"),
        (type_name::<aof::Place>(), "AofPlace"),
        (type_name::<aof::manifest::Place>(), "AofPlace"),
        (type_name::<loading::Turn>(), "LoadGuard"),
        (type_name::<rdb::read_error::Writer>(), "FileAuthor"),
        (type_name::<rdb::writer::Writer<Vec<u8>>>(), "RdbWriter"),
        (type_name::<saving::Turn>(), "SaveGuard"),
        (type_name::<pubsub::Turn>(), "PublishGuard"),
        (type_name::<script::Run>(), "SlowScript"),
        (type_name::<tracking::Turn>(), "TurnChanges"),
    ] {
        assert!(former.contains(present), "{former} is no {present}");
    }
    let _methods = (pubsub::Broker::turn, repl::History::take_over);
}
