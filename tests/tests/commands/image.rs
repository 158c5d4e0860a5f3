//! The scripts and settings of the Docker image, without Docker: the start lines that products use with the images of Redis and
//! Valkey.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::Duration;

use eagledb_tests::binary;
use eagledb_tests::inputs::input;
use eagledb_tests::{Launch, tool};
use tempfile::TempDir;

/// The programs and the environment of the image, for a user who is not root.
struct Image {
    programs: TempDir,
}

impl Image {
    fn new() -> Image {
        let programs = TempDir::new().unwrap();
        for name in ["eagledb", "redis-server", "valkey-server"] {
            symlink(binary::eagledb(), programs.path().join(name)).unwrap();
        }
        let image = Image { programs };
        image.add("id", "echo ${USER_ID:-999}");
        image
    }

    /// Adds a shell script as a program. Returns its path.
    fn add(&self, name: &str, script: &str) -> String {
        let path = self.programs.path().join(name).display().to_string();
        // Written by another process, so that no thread here passes on a descriptor which would keep it from being run.
        let write = "rm -f \"$0\" && printf '#!/bin/sh\\n%s\\n' \"$1\" >\"$0\"";
        tool::run("sh", &["-c", write, &path, script], "", LIMIT).success();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        path
    }

    /// The value of a directive in a server that the entry point starts by `words`, and then the test's own options.
    fn value(&self, variables: &[&str], words: &[&str], file: &str, directive: &str) -> String {
        let docker = input("docker");
        let dockerfile = fs::read_to_string(docker.join("Dockerfile")).unwrap();
        let set = dockerfile
            .lines()
            .filter_map(|line| line.strip_prefix("ENV "));
        let mut line = vec!["env".to_owned()];
        line.extend(set.map(|variable| variable.replace('"', "")));
        let path = std::env::var("PATH").unwrap();
        line.push(format!("PATH={}:{path}", self.programs.path().display()));
        line.extend(variables.iter().map(|word| word.to_string()));
        // Leaves out the path of the server, which comes first among the test's words.
        let start = format!("shift; exec \"$0\" {} \"$@\"", words.join(" "));
        let entry = docker.join("entrypoint.sh").display().to_string();
        line.extend(["sh".to_owned(), "-c".to_owned(), start, entry]);
        let line: Vec<&str> = line.iter().map(String::as_str).collect();
        let server = Launch::eagledb().under(&line).config_file(file).start();
        let reply = server.client().call(&["CONFIG", "GET", directive]);
        reply.items()[1].text()
    }
}

const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn only_private_addresses_are_admitted_however_the_server_is_started() {
    let image = Image::new();
    let in_shell = ["sh", "-c", "'exec redis-server \"$@\"'", "sh"];
    for words in [&[][..], &["redis-server"], &["valkey-server"], &in_shell] {
        let value = |file| image.value(&[], words, file, "protected-mode");
        assert_eq!(value(""), "private", "{words:?}");
        assert_eq!(value("protected-mode yes"), "yes", "{words:?}");
    }
}

#[test]
fn extra_flags_of_valkey_come_last() {
    let flags = ["VALKEY_EXTRA_FLAGS=--maxmemory 10mb --hz 33"];
    let hz = Image::new().value(&flags, &["valkey-server"], "hz 20", "hz");
    assert_eq!(hz, "33");
}

#[test]
fn the_client_of_valkey_takes_its_password() {
    let server = Launch::eagledb().option("requirepass", "word").start();
    let client = input("docker/valkey-cli.sh");
    let port = server.port().to_string();
    let line = [
        "VALKEYCLI_AUTH=word",
        client.to_str().unwrap(),
        "-p",
        &port,
        "ping",
    ];
    assert_eq!(tool::run("env", &line, "", LIMIT).success(), "PONG\n");
}

#[test]
fn the_usual_umask_is_narrowed_and_a_chosen_one_stays() {
    let image = Image::new();
    let (server, entry) = (
        image.add("redis-server", "umask"),
        input("docker/entrypoint.sh"),
    );
    let path = format!("PATH={}:/usr/bin:/bin", image.programs.path().display());
    for (given, used) in [("0022", "0077\n"), ("0002", "0002\n")] {
        let start = format!("umask {given} && exec \"$0\" \"$1\"");
        let line = [&path, "sh", "-c", &start, entry.to_str().unwrap(), &server];
        assert_eq!(tool::run("env", &line, "", LIMIT).success(), used);
    }
}

/// Stand-ins for `setpriv` and `find` play the capabilities, so that the test needs no root.
#[test]
fn root_becomes_the_servers_user_as_far_as_it_may() {
    let image = Image::new();
    let server = image.add("redis-server", "echo runs as $(id -u)");
    let path = format!("PATH={}:/usr/bin:/bin", image.programs.path().display());
    let entry = input("docker/entrypoint.sh").display().to_string();
    let switches = "shift 4 && USER_ID=999 exec \"$@\"";
    for (setpriv, find, program, user) in [
        (switches, "true", "redis-server", 999),
        (switches, "true", &server, 999),
        (switches, "false", "redis-server", 999),
        ("false", "false", "redis-server", 0),
    ] {
        image.add("setpriv", setpriv);
        image.add("find", find);
        let said = tool::run("env", &[&path, "USER_ID=0", &entry, program], "", LIMIT).success();
        assert!(said.contains(&format!("runs as {user}\n")), "{said}");
    }
}

/// What a stand-in for the server says when root starts it with a closed configuration file. `chown` is the stand-in for that program.
fn start_with_closed_file(variable: &str, chown: &str) -> String {
    let image = Image::new();
    let dir = image.programs.path().display().to_string();
    let file = format!("{dir}/redis.conf");
    fs::write(&file, "hz 20\n").unwrap();
    image.add(
        "redis-server",
        "echo runs as $(id -u) with \"${1##*/}\" $2 $(cat)",
    );
    image.add(
        "setpriv",
        "shift 4 && [ $1 != test -o -e \"$3.given\" ] && USER_ID=999 exec \"$@\"",
    );
    image.add("find", "echo data given");
    image.add("chown", chown);
    let (path, entry) = (
        format!("PATH={dir}:/usr/bin:/bin"),
        input("docker/entrypoint.sh"),
    );
    let line = [
        &path,
        "USER_ID=0",
        variable,
        entry.to_str().unwrap(),
        "redis-server",
        &file,
        "--save",
    ];
    tool::run("env", &line, "", LIMIT).success()
}

#[test]
fn roots_configuration_is_read_and_the_variables_of_redis_are_honoured() {
    // It refuses to follow a link, whose target may be any file of root.
    let gives = "[ $1 = --no-dereference ] && touch \"$3.given\"";
    for (variable, chown, start) in [
        (
            "A=",
            gives,
            "data given\nruns as 999 with redis.conf --save\n",
        ),
        (
            "A=",
            "false",
            "data given\nruns as 999 with - --save hz 20\n",
        ),
        (
            "SKIP_FIX_PERMS=1",
            gives,
            "runs as 999 with - --save hz 20\n",
        ),
        (
            "SKIP_DROP_PRIVS=1",
            gives,
            "runs as 0 with redis.conf --save\n",
        ),
    ] {
        let said = start_with_closed_file(variable, chown);
        assert!(said.starts_with(start), "{variable} {chown}: {said}");
    }
}
