//! Compiling the function libraries of the dataset.

use crate::node::Node;
use eagle_base::clock::unix_ms;
use eagle_core::store::Access;
use eagle_rdb::function;
use eagle_script::{Engines, Libraries, Policy, ScriptError};

/// Compiles the libraries that the pool holds.
pub fn load_libraries(node: &Node) {
    let guard = node.keyspace.pin();
    let mut worker = node.keyspace.worker();
    let view = node
        .keyspace
        .view(&mut worker, &guard, Access::LockFree, unix_ms());
    let bytes = view.catalogue();
    if bytes.is_empty() {
        node.scripts.replace_libraries(Default::default());
        return;
    }
    let codes = match function::each(bytes, 0).collect::<Result<Vec<_>, _>>() {
        Ok(codes) => codes,
        Err(error) => {
            tracing::error!("The pool's function libraries can't be read: {error}");
            return;
        }
    };
    let engines = Engines::default();
    let mut libraries = Libraries::default();
    for code in &codes {
        let loaded = engines.load_library(&node.scripts, code, false);
        let added = loaded.and_then(|library| {
            let added = libraries.add(vec![library], Policy::Append);
            added.map_err(ScriptError::from)
        });
        if let Err(error) = added {
            tracing::error!("A function library of the pool can't be loaded: {error}");
        }
    }
    node.scripts.replace_libraries(libraries);
}
