//! Search indexes in the files of Redis and Valkey, in backups, and in `eagledb move`.

use eagledb_tests::replicas::number as number_in_info;
use eagledb_tests::tool::Finished;
use eagledb_tests::{Client, Cluster, Launch, Reply, Server, admin, preset};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::path::Path;
use tempfile::TempDir;

fn call(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(reply.error(), None, "{line}");
    reply
}

fn count(client: &mut Client, index_and_query: &str) -> i64 {
    call(client, &format!("FT.SEARCH {index_and_query}")).items()[0].int()
}

fn run(command: &str, server: &Server, path: &Path, options: &[&str]) -> Finished {
    let port = server.port().to_string();
    admin::run(&[&[command, "-p", &port, path.to_str().unwrap()], options].concat())
}

pub fn number(number: u32) -> Vec<u8> {
    [&[2, 0x80][..], &number.to_be_bytes()].concat()
}

pub fn string(bytes: &[u8]) -> Vec<u8> {
    [&[5, 0x80][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

pub fn module_id(name: &str, version: u64) -> Vec<u8> {
    const LETTERS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let name = name.chars().fold(0, |id, letter| {
        id << 6 | LETTERS.find(letter).unwrap() as u64
    });
    [&[0x81], &(name << 10 | version).to_be_bytes()[..]].concat()
}

/// A snapshot with the record of a module, and a hash whose field `n` is 7.
fn snapshot(name: &str, version: u64, values: &[Vec<u8>]) -> Vec<u8> {
    [
        &b"REDIS0009\xf7"[..],
        &module_id(name, version),
        &number(1),
        &values.concat(),
        b"\0\x04\x01k\x01\x01n\x017\xff",
        &[0; 8],
    ]
    .concat()
}

/// The tagged values of a record, given as words.
pub fn values(record: &str) -> Vec<Vec<u8>> {
    let value = |word: &str| match word {
        "1.0" => [&[4][..], &1f64.to_le_bytes()].concat(),
        _ => word
            .parse()
            .map_or_else(|_| string(format!("{word}\0").as_bytes()), number),
    };
    record.split_whitespace().map(value).collect()
}

/// The index `shop` of Redis 8.8, with the alias `store` and the field `n` of this type.
fn of_redis(field_type: u32) -> Vec<u8> {
    let record = format!("1 shop 83 1 n 0 {field_type} 0 0 HASH 1 k 0 0 0 0 1.0 0 0 0 1 store");
    snapshot("ft_index0", 26, &values(&record))
}

/// The index `store` with the numeric field `n`, and a supplement that is longer than the reader's buffer.
fn of_valkey() -> Vec<u8> {
    let section =
        b"\x08\x01\x10\x01\x1a\x15\x0a\x05store\x18\x01\x32\x0a\x0a\x01n\x12\x01n\x1a\x02\x12\x00";
    let chunks = string(&[7; 1000]).repeat(600);
    snapshot(
        "Vk-Search",
        1,
        &[
            number(0x1_0000),
            number(1),
            string(section),
            string(b"\x08\x01"),
            chunks,
            string(b""),
        ],
    )
}

fn started_with(file: &[u8]) -> Server {
    let mut server = Launch::eagledb().settle();
    std::fs::write(server.dir().join("dump.rdb"), file).unwrap();
    server.spawn();
    server
}

#[test]
fn the_indexes_in_a_file_of_redis_or_valkey_are_built() {
    for file in [of_redis(2), of_valkey()] {
        let mut server = started_with(&file);
        assert!(server.wait_ready_or_end().is_ok(), "{}", server.log());
        assert_eq!(count(&mut server.client(), "store @n>6 DIALECT 2"), 1);
        let other = Launch::eagledb().start();
        run("restore", &other, &server.dir().join("dump.rdb"), &[]).success();
        assert_eq!(count(&mut other.client(), "store @n>6 DIALECT 2"), 1);
    }
}

#[test]
fn a_file_with_an_unsupported_index_is_refused_by_name() {
    const REASON: &str = "index 'shop': field type 64 is not supported";
    let mut server = started_with(&of_redis(64));
    assert!(server.wait_ready_or_end().is_err());
    assert!(server.log().contains(REASON), "{}", server.log());
    let said = run(
        "restore",
        &Launch::eagledb().start(),
        &server.dir().join("dump.rdb"),
        &[],
    )
    .failure();
    assert!(
        said.contains(REASON) && said.contains("Nothing was changed"),
        "{said}"
    );
}

/// A server with an index, an alias and synonyms in database `db`, and its backup.
fn backed_up(db: u8) -> (Server, TempDir) {
    backed_up_from(Launch::eagledb(), db)
}

fn backed_up_from(launch: Launch, db: u8) -> (Server, TempDir) {
    let server = launch.option("repl-diskless-sync-delay", "0").start();
    let (mut client, backup) = (server.client(), TempDir::new().unwrap());
    call(&mut client, &format!("SELECT {db}")).assert_no_error();
    for line in [
        "FT.CREATE shop SCHEMA t TEXT",
        "FT.ALIASADD store shop",
        "FT.SYNUPDATE shop 1 car auto",
        "HSET a t car",
        "HSET b t car",
        "HSET c t car",
    ] {
        call(&mut client, line).assert_no_error();
    }
    run("backup", &server, backup.path(), &[]).success();
    (server, backup)
}

#[test]
fn a_backup_restores_indexes_into_their_database() {
    let ((_, backup), target) = (backed_up(3), Launch::eagledb().start());
    let mut client = target.client();
    call(&mut client, "SELECT 3").assert_no_error();
    call(&mut client, "FT.CREATE shop SCHEMA other TEXT").assert_no_error();
    let said = run("restore", &target, backup.path(), &[]).success();
    assert_eq!(count(&mut client, "shop car"), 0, "{said}");
    for option in ["--merge", "--replace"] {
        run("restore", &target, backup.path(), &[option]).success();
        assert_eq!(count(&mut client, "store auto"), 3);
    }
}

#[test]
fn a_backup_restores_indexes_into_a_cluster() {
    let ((_, backup), cluster) = (backed_up(0), Cluster::forwarding());
    for options in [&[][..], &["--merge"], &["--replace"]] {
        run("restore", &cluster.nodes[0], backup.path(), options).success();
        for node in &cluster.nodes {
            assert_eq!(count(&mut node.client(), "store auto"), 3, "{options:?}");
        }
    }
}

#[test]
fn indexes_that_redis_will_not_get_are_named() {
    let ((source, backup), redis) = (
        backed_up_from(preset::eagledb(), 3),
        Launch::redis().start(),
    );
    let said = run("restore", &redis, backup.path(), &[]).failure();
    assert!(
        said.contains("search index shop") && said.contains("Nothing was changed"),
        "{said}"
    );
    call(&mut source.client(), "CONFIG RESETSTAT").assert_no_error();
    let said = admin::run(&[
        "move",
        "--from",
        &source.address(),
        "--to",
        &redis.address(),
        "--check",
    ])
    .success();
    assert!(said.contains("the new server lacks: shop."), "{said}");
}

#[test]
fn a_move_waits_for_the_graph_which_has_no_copy_of_the_vectors() {
    const COUNT: usize = 2100;
    let launch = || {
        preset::eagledb()
            .option("repl-diskless-sync-delay", "0")
            .option("search-timeout", "0")
    };
    let (source, mut target) = (launch().start(), launch().start());
    let rng = &mut StdRng::seed_from_u64(1);
    let mut vectors =
        Vec::from_iter((0..=COUNT).map(|_| [(); 64].map(|()| rng.random_range(-1f32..1.0))));
    let bytes = |vector: &[f32; 64]| vector.map(f32::to_le_bytes).concat();
    let words = |line: &str| Vec::from_iter(line.split(' ').map(Vec::from));
    let probe = vectors.pop().unwrap();
    let put = |(key, vector)| [words(&format!("HSET {key} v")), vec![bytes(vector)]].concat();
    source
        .client()
        .run_all(&Vec::from_iter(vectors.iter().enumerate().map(put)));
    call(
        &mut source.client(),
        "FT.CREATE i SCHEMA v VECTOR HNSW 10 TYPE FLOAT32 DIM 64 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 16",
    ).assert_no_error();
    admin::run(&[
        "move",
        "--from",
        &source.address(),
        "--to",
        &target.address(),
        "--yes",
    ])
    .success();
    let vector_bytes = |server: &Server| {
        number_in_info(&mut server.client(), "search_used_memory_vector_index") as usize
    };
    assert!(vector_bytes(&target) < COUNT * 64 * 2);

    // Keys without an added field keep their place in the graph.
    call(&mut target.client(), "FT.ALTER i SCHEMA ADD t TAG").assert_no_error();
    assert!(target.stop().success());
    target.start();
    assert_eq!(
        count(&mut target.client(), "i -@t:{x} LIMIT 0 0"),
        COUNT as i64
    );
    assert!(vector_bytes(&target) < COUNT * 64 * 2);
    let mut query = words("FT.SEARCH i SORTBY d RETURN 1 d DIALECT 2 PARAMS 2 v");
    query.insert(2, "*=>[KNN 5 @v $v AS d]".into());
    query.push(bytes(&probe));
    let reply = target.client().call(&query);
    assert_eq!(reply.items()[0].int(), 5);
    for hit in reply.items()[1..].chunks(2) {
        let vector = vectors[hit[0].text().parse::<usize>().unwrap()];
        let exact: f32 = vector
            .iter()
            .zip(probe)
            .map(|(one, other)| (one - other).powi(2))
            .sum();
        let shown: f32 = hit[1].items()[1].text().parse().unwrap();
        assert!((shown - exact).abs() < 1e-4, "{shown} {exact}");
    }
}
