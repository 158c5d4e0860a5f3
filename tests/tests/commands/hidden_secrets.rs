//! No secret of the configuration reaches an error, the log or the process list.

use eagledb_tests::admin::{self, Running};
use eagledb_tests::port::Port;
use eagledb_tests::replicas::LONG;
use eagledb_tests::server::run_to_exit;
use eagledb_tests::{Launch, wait_until};
use rustix::process::Pid;
use std::fs;
use std::net::TcpListener;
use tempfile::TempDir;

const SECRET: &str = "Sesame7-of-sixteen-bytes";
const SENSITIVE: [&str; 9] = [
    "requirepass",
    "masterauth",
    "primaryauth",
    "masteruser",
    "cluster-bus-secret",
    "cluster-bus-second-secret",
    "cluster-sentinel-password",
    "tls-key-file-pass",
    "tls-client-key-file-pass",
];
const USERS: [&str; 12] = [
    "user a on >$ +nosuch",
    "user a on >$ nosuch",
    "user a on $ ~*",
    "user a on +$",
    "user a on <$",
    "user a on #$",
    "user a on >$ # comment",
    "user a on (>$ +get",
    "user a on (+nosuch >$)",
    "user a\ton\t>$\tnosuch",
    "user >$ nosuch",
    "usr a on >$",
];

/// What a start says that must fail. `text` is in the file `a`, and has `$` for the secret, as have the `arguments`.
#[track_caller]
fn refusal(text: &str, arguments: &[&str]) -> String {
    let (dir, port) = (TempDir::new().unwrap(), Port::claim());
    fs::write(dir.path().join("a"), text.replace('$', SECRET)).unwrap();
    let number = port.number().to_string();
    let line = [arguments, &["--bind", "127.0.0.1", "--port", &number]].concat();
    let line = Vec::from_iter(line.iter().map(|word| word.replace('$', SECRET)));
    let said = run_to_exit(dir.path(), &Vec::from_iter(line.iter().map(String::as_str))).failure();
    assert!(
        !said.to_lowercase().contains("sesame"),
        "{text:?} {arguments:?}: {said}"
    );
    said
}

#[test]
fn a_wrong_line_is_named_without_its_secret() {
    let forms = [
        "@ $ # comment",
        "@ \"$",
        "@ two $",
        "@=$",
        "@$",
        "x@ $",
        "@\u{a0}$",
        "--@ $",
        "hz 10 @ $",
        "@ a –$",
        "$",
    ];
    let lines = SENSITIVE
        .iter()
        .flat_map(|name| forms.map(|form| form.replace('@', name)));
    for line in lines.chain(USERS.map(str::to_owned)) {
        let said = refusal(&format!("hz 10\n{line}\n"), &["./a"]);
        // Commands are looked up later, and the user's name then stands for its line.
        assert!(
            said.contains("at line 2") || said.contains("user named 'a'"),
            "{said}"
        );
    }
    let said = refusal("requirepass $ # comment", &["--include", "a"]);
    for part in [
        "at line 1",
        "'requirepass (redacted)'",
        "a comment needs a line",
        "included file 'a'",
    ] {
        assert!(said.contains(part), "{said}");
    }
    let said = refusal("user a on >$ +nosuch", &["./a"]);
    assert!(
        said.contains("'a': Unknown command or category name in ACL (rule 3)"),
        "{said}"
    );
}

#[test]
fn a_wrong_line_is_named_without_the_new_name_of_a_command() {
    for line in [
        "rename-command CONFG $",
        "rename-command CONFIG $ x",
        "rename-command $ CONFIG",
        "rename-command CONFIG \"$",
        "rename-command $",
        "hz 10 rename-command CONFIG $",
    ] {
        let said = refusal(&format!("hz 10\n{line}\n"), &["./a"]);
        assert!(said.contains("at line 2"), "{said}");
        assert!(said.contains("rename-command (redacted)"), "{said}");
    }
    let said = refusal("", &["--rename-command", "CONFG", "$"]);
    assert!(said.contains("No such command in rename-command"), "{said}");
}

#[test]
fn a_password_after_the_address_of_a_primary_is_not_shown() {
    for name in ["replicaof", "slaveof"] {
        let said = refusal(&format!("{name} 127.0.0.1  1 $\n"), &["./a"]);
        assert!(said.contains("127.0.0.1  1 (redacted)'"), "{said}");
    }
    refusal("", &["--replicaof", "127.0.0.1", "1", "$"]);
    refusal("", &["--replicaof", "127.0.0.1 1 $"]);
}

#[test]
fn a_tool_names_a_wrong_argument_without_its_secret() {
    for (line, shown) in [
        (
            "move --from redis://default:$@127.0.0.1:1 --to 2",
            "'redis://(redacted)'",
        ),
        ("cluster status redis://:$@127.0.0.1:1", "not a URL"),
        ("cluster status -h redis://:$@127.0.0.1:1", "not a URL"),
        ("cluster status 127.0.0.1:1,password=$", "'(redacted)'"),
        ("cluster redis://:$@127.0.0.1:1", "'redis://(redacted)'"),
        ("backup none :$@127.0.0.1:1", "not a URL"),
        ("backup none -h redis://:$@127.0.0.1:1", "not a URL"),
        ("cluster status --pass two $", "'(redacted)'"),
        ("move --from 1 --to 2 --pass two $", "'(redacted)'"),
        ("move --from 1 --to 2 --to-pass=two $", "'(redacted)'"),
        ("cluster status --pass --$", "error"),
        ("move --pass $ --from 1 --to 2 stray", "'stray'"),
        ("move --pass $ --form 1", "'--form'"),
    ] {
        let line = line.replace('$', SECRET);
        let said = admin::run(&Vec::from_iter(line.split(' '))).failure();
        assert!(
            !said.contains(SECRET) && said.contains(shown),
            "{line}: {said}"
        );
    }
}

#[test]
fn a_wrong_option_is_named_without_its_secret() {
    for options in [
        &["--requirepass", "two", "$"][..],
        &["--requirepas", "$"],
        &["--requirepas=$"],
        &["-requirepass", "$"],
        &["--hz", "--requirepass", "$"],
        &["--hz", "10", "–requirepass", "$"],
        &["--user", "a", "on", ">$", "+nosuch"],
        &["./a --requirepass $"],
    ] {
        let said = refusal("", options);
        assert!(
            said.contains("requirepas") || said.contains("user named 'a'"),
            "{said}"
        );
    }
}

#[test]
fn a_wrong_line_of_the_acl_file_is_named_without_its_secret() {
    for line in USERS {
        let said = refusal(&format!("\n{line}\n"), &["--aclfile", "a"]);
        assert!(said.contains("a:2"), "{said}");
    }
}

#[test]
fn a_refused_command_leaves_no_secret_in_the_log() {
    let server = Launch::eagledb().option("loglevel", "debug").start();
    let settings = SENSITIVE.map(|name| format!("CONFIG SET {name} $ hz x"));
    let users = USERS[..9].iter().map(|line| format!("ACL SET{line}"));
    for line in users.chain(settings) {
        let line = line.replace('$', SECRET);
        server
            .client()
            .call(&Vec::from_iter(line.split(' ')))
            .expect_error();
    }
    assert!(!server.log().contains(SECRET), "{}", server.log());
}

fn command_line(process: Pid) -> String {
    fs::read_to_string(format!("/proc/{}/cmdline", process.as_raw_nonzero())).unwrap()
}

#[test]
fn the_process_list_has_no_secret_of_a_server() {
    for (name, title) in [
        ("masterauth", "yes"),
        ("masterauth", "no"),
        ("tls-key-file-pass", "no"),
    ] {
        let server = Launch::eagledb()
            .option("set-proc-title", title)
            .option(name, SECRET)
            .start();
        let line = command_line(server.pid());
        assert!(line.contains("eagledb") && !line.contains(SECRET), "{line}");
    }
}

#[test]
fn the_process_list_has_no_secret_of_a_tool() {
    for option in ["-a", "--pass", "--to-pass", "--sentinel-pass"] {
        let [silent, other] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        other.set_nonblocking(true).unwrap();
        silent.set_nonblocking(true).unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let to = other.local_addr().unwrap().to_string();
        let tool = Running::start(&["move", "--from", &address, "--to", &to, option, SECRET]);
        let mut link = None;
        wait_until("the tool to connect", LONG, || {
            link = silent.accept().or_else(|_| other.accept()).ok();
            link.is_some()
        });
        let line = command_line(tool.pid());
        assert!(line.contains("move") && !line.contains(SECRET), "{line}");
    }
}
