//! Indexes and sketches of Redis 8.12. That server has no package, so the bytes are made here, by the descriptions of the formats.

use crate::brought_files::{dump, refusal, start_with};
use crate::search_moving::{module_id, number, string, values};
use eagledb_tests::replicas::{assert_same, follow};
use eagledb_tests::{Client, Launch, Server, admin, preset};
use memchr::memmem;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

const CELL_SIZES: [usize; 4] = [1, 2, 4, 8];
/// The tables are longer than the pieces in which they are read.
const WIDTH: usize = 300_001;

/// The count in each cell of the sketch with this cell size.
fn count_of(cell_bytes: usize) -> u64 {
    (1 << (8 * cell_bytes - 2)) + 1
}

fn sketch(version: u64, cell_bytes: usize) -> Vec<u8> {
    let cells = count_of(cell_bytes).to_le_bytes()[..cell_bytes].repeat(WIDTH);
    let numbers = [WIDTH, 1, 1000, cell_bytes].map(|it| number(it as u32));
    let head = vec![7, 1, b'0' + cell_bytes as u8];
    [
        head,
        module_id("CMSk-TYPE", version),
        numbers.concat(),
        string(&cells),
        vec![0],
    ]
    .concat()
}

/// A file with the index `shop`, a hash, and a sketch of each cell size. `more` stands at the end of the index's record.
fn file(index_version: u64, more: &str) -> Vec<u8> {
    let vector = "v 0 16 0 0 16 2 1 0 0 4 2 0 16 200 10 1.0 1 500 1";
    let record = format!("1 shop 83 2 n 0 2 0 0 {vector} HASH 1 k 0 0 0 0 1.0 0 0 0 0 {more}");
    let id = module_id("ft_index0", index_version);
    let index = [vec![0xf7], id, number(1), values(&record).concat(), vec![0]].concat();
    let sketches = CELL_SIZES.map(|size| sketch(1, size)).concat();
    dump(
        "REDIS0017",
        &[&index, b"\x04\x01k\x01\x01n\x017", &sketches],
    )
}

#[track_caller]
fn assert_sketches(client: &mut Client) {
    for size in CELL_SIZES {
        let counts = client.call(&["CMS.QUERY", &size.to_string(), "a", "b", "c"]);
        let counts = Vec::from_iter(counts.items().iter().map(|it| it.int() as u64));
        assert_eq!(counts, [count_of(size); 3]);
    }
}

#[track_caller]
fn assert_whole(server: &Server) {
    let mut client = server.client();
    assert_sketches(&mut client);
    assert_eq!(
        client.call(&["FT.SEARCH", "shop", "@n:[7 7]"]).items()[0].int(),
        1
    );
    assert!(format!("{:?}", client.call(&["FT.INFO", "shop"])).contains("SQ8"));
}

#[test]
fn a_file_is_loaded_and_its_sketches_survive_each_way_of_copying() {
    let mut server = start_with(preset::eagledb().option("appendonly", "no"), &file(28, ""));
    assert_whole(&server);
    let replica = Launch::eagledb().start();
    follow(&replica, &server);
    let mut client = server.client();
    for size in CELL_SIZES {
        let key = size.to_string();
        let counts = client.call(&["CMS.INCRBY", &key, "x", "-5"]);
        assert_eq!(counts.items()[0].int() as u64, count_of(size) - 5);
        // Older releases of Redis read only version 0.
        let version = u64::from(size != 4);
        let payload = client.call(&["DUMP", &key]);
        assert!(payload.bytes().unwrap()[1..].starts_with(&module_id("CMSk-TYPE", version)));
    }
    assert_same(&server, &replica);
    let digest = client.call(&["DEBUG", "DIGEST"]);
    client.call(&["DEBUG", "RELOAD"]).assert_ok();
    server.kill9();
    server.start();
    assert_whole(&server);
    assert_eq!(server.client().call(&["DEBUG", "DIGEST"]), digest);
}

#[test]
fn a_later_version_of_an_index_is_read_or_named_and_left_out() {
    assert_whole(&start_with(Launch::eagledb(), &file(29, "")));
    let said = refusal(&file(29, "7"));
    assert!(
        said.contains("version 29") && said.contains("search-skip-unreadable-indexes"),
        "{said}"
    );
    let launch = Launch::eagledb().option("search-skip-unreadable-indexes", "yes");
    let server = start_with(launch, &file(29, "7"));
    assert_sketches(&mut server.client());
    assert!(server.log().contains("indexes of Redis are left out"));
}

#[test]
fn a_later_version_of_a_sketch_is_refused_as_such() {
    let said = refusal(&dump("REDIS0017", &[&sketch(2, 4)]));
    assert!(
        said.contains("(count-min sketches) at the key '4', in a version that EagleDB cannot read"),
        "{said}"
    );
}

/// Starts a proxy for `server` that replaces each of its snapshots by `file`. Returns the proxy's address.
fn sending(file: Vec<u8>, server: &Server) -> String {
    let (listener, port) = (TcpListener::bind("127.0.0.1:0").unwrap(), server.port());
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(("127.0.0.1", port)).unwrap();
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (from, to, file) = (
                    from.try_clone().unwrap(),
                    to.try_clone().unwrap(),
                    file.clone(),
                );
                std::thread::spawn(move || relay(from, to, &file));
            }
        }
    });
    address
}

fn relay(mut from: TcpStream, mut to: TcpStream, file: &[u8]) {
    const HEAD: &[u8] = b"$EOF:";
    const MARK_BYTES: usize = 40;
    let (mut buffer, mut held) = (vec![0; 1 << 20], Vec::new());
    while let Ok(len @ 1..) = from.read(&mut buffer) {
        held.extend_from_slice(&buffer[..len]);
        if let Some(at) = memmem::find(&held, HEAD) {
            let (mark, body) = (at + HEAD.len(), at + HEAD.len() + MARK_BYTES + 2);
            let rest = held.get(body..);
            let Some(len) = rest.and_then(|rest| memmem::find(rest, &held[mark..body - 2])) else {
                continue;
            };
            held.splice(body..body + len, file.iter().copied());
        }
        if to.write_all(&std::mem::take(&mut held)).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}

#[test]
fn move_takes_them_from_a_server_and_leaves_out_unreadable_indexes_only_if_told() {
    for is_readable in [true, false] {
        let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
        let (old, new) = (start_with(launch, &file(28, "")), preset::eagledb().start());
        let sent = if is_readable {
            file(28, "")
        } else {
            file(29, "7")
        };
        let (from, to) = (sending(sent, &old), new.address());
        let run = |options: &[&str]| {
            admin::run(&[&["move", "--from", &from, "--to", &to], options].concat())
        };
        if is_readable {
            run(&["--check"]).success();
            run(&["--yes"]).success();
            assert_whole(&new);
        } else {
            let said = run(&["--check"]).failure();
            assert!(said.contains("--without-indexes"), "{said}");
            run(&["--check", "--without-indexes"]).success();
            let said = run(&["--yes", "--without-indexes"]).success();
            assert!(said.contains("lacks: shop."), "{said}");
            assert_sketches(&mut new.client());
            assert!(new.client().call(&["FT._LIST"]).items().is_empty());
        }
        assert_eq!(new.client().info("role"), "master");
    }
}
