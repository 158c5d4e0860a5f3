//! JSON documents for tests.

/// A record of 295 bytes.
pub const RECORD: &str = concat!(
    r#"{"id":1234567,"name":"Maria Andersson","email":"maria.andersson@example.com","age":34,"active":true,"#,
    r#""address":{"street":"12 Harbour Road","city":"Gothenburg","zip":"41101","country":"SE"},"#,
    r#""tags":["premium","newsletter","beta"],"balance":1520.75,"created":"2026-03-01T12:30:45Z","visits":1287123}"#
);

/// An object with an array `list` and an object `map`, each of `count` records.
pub fn records(count: usize) -> String {
    let members: Vec<String> = (0..count).map(|at| format!("\"m{at}\":{RECORD}")).collect();
    let list = vec![RECORD; count].join(",");
    format!(r#"{{"list":[{list}],"map":{{{}}}}}"#, members.join(","))
}
