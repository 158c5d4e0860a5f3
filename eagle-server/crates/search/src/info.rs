//! The reply of FT.INFO. Clients rebuild schemas from its positions, so the order is that of Redis.

use crate::Reply;
use crate::index::Stats;
use crate::schema::{Algorithm, Field, FieldKind, Hnsw, Schema, Source};
use crate::text::Language;

type Entries = Vec<(&'static str, Reply)>;

/// `progress` is the share of the keys that a new index has read, and 1 once it is built.
pub fn reply(schema: &Schema, stats: &Stats, progress: f64, resp3: bool) -> Reply {
    let mut entries = vec![
        ("index_name", Reply::bulk(&schema.name)),
        (
            "index_options",
            Reply::Array(schema.options().map(Reply::Simple).collect()),
        ),
        ("index_definition", definition(schema)),
        (
            "attributes",
            Reply::Array(
                schema
                    .fields
                    .iter()
                    .map(|field| attribute(field, resp3))
                    .collect(),
            ),
        ),
    ];
    entries.extend(sizes(stats));
    entries.extend([
        ("hash_indexing_failures", Reply::count(stats.failures)),
        // Neither this time nor the number of uses is recorded, but clients expect both.
        ("total_indexing_time", Reply::Double(0.0)),
        ("indexing", Reply::count(progress < 1.0)),
        ("percent_indexed", Reply::Double(progress)),
        ("number_of_uses", Reply::Integer(0)),
        ("cleaning", Reply::Integer(0)),
    ]);
    entries.extend(
        schema
            .stop_words
            .custom()
            .map(|words| ("stopwords_list", strings(words))),
    );
    entries.extend([
        ("Index Errors", errors(stats)),
        ("segments", Reply::count(stats.segments)),
        ("unlinked_vectors", Reply::count(stats.unlinked_vectors)),
    ]);
    Reply::map(entries)
}

/// The open cursors of one node.
pub struct CursorCounts {
    pub idle: usize,
    pub total: usize,
    pub of_index: usize,
}

/// Appends the sections that clients decode besides those of [`reply`]. No collector runs here, so its figures are zero.
pub fn add_sections(reply: &mut Reply, schema: &Schema, cursors: &CursorCounts, cursors_max: u64) {
    let collector = [
        "bytes_collected",
        "total_ms_run",
        "total_cycles",
        "average_cycle_time_ms",
        "last_run_time_ms",
        "gc_numeric_trees_missed",
        "gc_blocks_denied",
    ];
    let cursors = [
        ("global_idle", Reply::count(cursors.idle)),
        ("global_total", Reply::count(cursors.total)),
        (
            "index_capacity",
            Reply::count(cursors_max.min(i32::MAX as u64)),
        ),
        ("index_total", Reply::count(cursors.of_index)),
    ];
    let names = |field: &Field| {
        Reply::map([
            ("identifier", Reply::bulk(&field.source.text)),
            ("attribute", Reply::bulk(&field.name)),
        ])
    };
    let sections = [
        (
            "gc_stats",
            Reply::map(collector.map(|name| (name, Reply::Double(0.0)))),
        ),
        ("cursor_stats", Reply::map(cursors)),
        (
            "field statistics",
            Reply::Array(schema.fields.iter().map(names).collect()),
        ),
    ];
    if let Reply::Map(entries) = reply {
        entries.extend(sections.map(|(name, section)| (Reply::Simple(name), section)));
    }
}

fn strings(all: &[Vec<u8>]) -> Reply {
    Reply::Array(all.iter().map(Reply::bulk).collect())
}

fn definition(schema: &Schema) -> Reply {
    let source = |source: &Option<Source>| source.as_ref().map(|source| Reply::bulk(&source.text));
    let language = schema.language;
    let entries = [
        ("key_type", Some(Reply::Simple(schema.on.name()))),
        ("prefixes", Some(strings(&schema.prefixes))),
        (
            "filter",
            schema
                .filter
                .as_ref()
                .map(|filter| Reply::bulk(&filter.text)),
        ),
        (
            "default_language",
            (language != Language::default()).then_some(Reply::Simple(language.name())),
        ),
        ("language_field", source(&schema.language_field)),
        (
            "default_score",
            (schema.score != 0.0).then_some(Reply::Double(schema.score)),
        ),
        ("score_field", source(&schema.score_field)),
        ("payload_field", source(&schema.payload_field)),
        (
            "indexes_all",
            Some(Reply::Simple(if schema.indexes_all {
                "true"
            } else {
                "false"
            })),
        ),
    ];
    Reply::map(
        entries
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?))),
    )
}

fn attribute(field: &Field, resp3: bool) -> Reply {
    let mut entries = vec![
        ("identifier", Reply::bulk(&field.source.text)),
        ("attribute", Reply::bulk(&field.name)),
        ("type", Reply::Simple(field.kind.name())),
    ];
    match field.kind {
        FieldKind::Text(text) => entries.push(("WEIGHT", Reply::Double(text.weight))),
        FieldKind::Tag(tag) => entries.push(("SEPARATOR", Reply::bulk(tag.separator.as_slice()))),
        FieldKind::Vector(vector) => {
            entries.extend([
                ("algorithm", Reply::Simple(vector.algorithm.name())),
                ("data_type", Reply::Simple(vector.element.name())),
                ("dim", Reply::count(vector.dimension)),
                ("distance_metric", Reply::Simple(vector.metric.name())),
            ]);
            if let Algorithm::Hnsw(hnsw) = vector.algorithm {
                entries.extend(graph(hnsw, vector.dimension));
            }
        }
        FieldKind::Shape(coordinates) => {
            entries.push(("coord_system", Reply::Simple(coordinates.name())))
        }
        FieldKind::Numeric | FieldKind::Geo => {}
    }
    let flags = [
        (
            "CASESENSITIVE",
            matches!(field.kind, FieldKind::Tag(tag) if tag.is_case_sensitive),
        ),
        ("SORTABLE", field.is_sortable),
        ("UNF", field.is_unnormalized),
        (
            "NOSTEM",
            matches!(field.kind, FieldKind::Text(text) if text.no_stem),
        ),
        ("NOINDEX", !field.is_indexed),
        ("WITHSUFFIXTRIE", field.has_suffix_trie),
        ("INDEXEMPTY", field.indexes_empty),
        ("INDEXMISSING", field.indexes_missing),
    ];
    let flags = flags
        .into_iter()
        .filter_map(|(name, is_set)| is_set.then_some(Reply::Simple(name)));
    if resp3 {
        entries.push(("flags", Reply::Array(flags.collect())));
        return Reply::map(entries);
    }
    let pairs = entries
        .into_iter()
        .flat_map(|(name, value)| [Reply::Simple(name), value]);
    Reply::Array(pairs.chain(flags).collect())
}

fn graph(hnsw: Hnsw, dimension: usize) -> Entries {
    let (compression, window) = (hnsw.compression, Reply::count(hnsw.ef_construction));
    let mut entries = match hnsw.vamana {
        Some(vamana) => vec![
            ("graph_max_degree", Reply::count(vamana.degree)),
            ("construction_window_size", window),
        ],
        None => vec![("M", Reply::count(hnsw.m)), ("ef_construction", window)],
    };
    let name = compression.name.or(hnsw.vamana.map(|_| "NO_COMPRESSION"));
    entries.extend(name.map(|name| ("compression", Reply::Simple(name))));
    if compression.name.is_some() {
        let threshold = compression.training_threshold.unwrap_or(10 << 10);
        entries.push(("training_threshold", Reply::count(threshold)));
    }
    if let Some(vamana) = hnsw.vamana.filter(|_| compression.reduces()) {
        let reduced = vamana.reduced_dimension.unwrap_or(dimension / 2);
        entries.push(("reduced_dim", Reply::count(reduced)));
    }
    entries
}

/// The sizes of structures that only Redis has are zero.
fn sizes(stats: &Stats) -> Entries {
    let ratio = |sum: u64, count: u64| Reply::Double(sum as f64 / count.max(1) as f64);
    let megabytes = |bytes| ratio(bytes, 1 << 20);
    vec![
        ("num_docs", Reply::count(stats.documents)),
        ("max_doc_id", Reply::count(stats.documents + stats.deleted)),
        ("num_terms", Reply::count(stats.terms)),
        ("num_records", Reply::count(stats.records)),
        ("inverted_sz_mb", megabytes(stats.postings_bytes)),
        ("vector_index_sz_mb", megabytes(stats.vector_bytes)),
        ("total_inverted_index_blocks", Reply::Integer(0)),
        ("offset_vectors_sz_mb", megabytes(stats.positions_bytes)),
        ("doc_table_size_mb", megabytes(stats.columns_bytes)),
        ("sortable_values_size_mb", megabytes(stats.sort_bytes)),
        ("key_table_size_mb", megabytes(stats.keys_bytes)),
        ("tag_overhead_sz_mb", megabytes(0)),
        ("text_overhead_sz_mb", megabytes(stats.terms_bytes)),
        ("total_index_memory_sz_mb", megabytes(stats.total_bytes)),
        ("geoshapes_sz_mb", megabytes(0)),
        ("records_per_doc_avg", ratio(stats.records, stats.documents)),
        (
            "bytes_per_record_avg",
            ratio(stats.postings_bytes, stats.records),
        ),
        (
            "offsets_per_term_avg",
            ratio(stats.positions, stats.records),
        ),
        (
            "offset_bits_per_record_avg",
            ratio(8 * stats.positions_bytes, stats.positions),
        ),
    ]
}

fn errors(stats: &Stats) -> Reply {
    let (key, error) = match &stats.last_failure {
        Some((key, error)) => (&key[..], &error[..]),
        None => (&b"N/A"[..], "N/A"),
    };
    Reply::map([
        ("indexing failures", Reply::count(stats.failures)),
        ("last indexing error", Reply::bulk(error)),
        ("last indexing error key", Reply::bulk(key)),
        ("background indexing status", Reply::Simple("OK")),
    ])
}
