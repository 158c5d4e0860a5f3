use super::*;

/// Parses a short notation for a position, such as `50,a:50,F2:64`. The first number is the offset at which the writes end. Each further
/// part is a replication ID with its end offset. `a` stands for an ID made by Redis. `F2` stands for an EagleDB ID with the cause
/// `Failover` and the term number 2.
fn position(text: &str) -> Position {
    let mut parts = text.split(',');
    let mut position = Position {
        written: parts.next().unwrap().parse().unwrap(),
        terms: Vec::new(),
    };
    for (name, end) in parts.map(|part| part.split_once(':').unwrap()) {
        let cause = match &name[..1] {
            "R" => Cause::Restart,
            "G" => Cause::Gap,
            "F" => Cause::Failover,
            "C" => Cause::Lossless,
            "L" => Cause::Loss,
            "A" => Cause::Restore,
            _ => {
                position.add(&name.repeat(40), end.parse().unwrap());
                continue;
            }
        };
        let id = term::id(name[1..].parse().unwrap(), cause, u128::MAX);
        position.add(&id, end.parse().unwrap());
    }
    assert_eq!(
        Position::parse(&position.to_string()),
        Some(position.clone())
    );
    position
}

#[test]
fn copies_compare_by_their_writes_and_diverged_ones_by_their_terms() {
    use Order::{Ahead, Diverged, Equal};
    // Each row has two positions and their expected order. The first position is always at least as good as the second.
    for (one, other, order) in [
        ("50,a:50", "50,a:64", Equal),
        ("50,a:50,F2:64", "50,a:90", Equal),
        ("51,a:51", "50,a:50,L9:50", Ahead),
        ("90,a:50,F2:90", "40,a:40", Ahead),
        ("50,a:50,G1:50", "50,a:50", Ahead),
        ("0,a:0", "0", Ahead),
        ("1", "0", Ahead),
        ("60,a:50,F2:60", "900,a:900", Diverged),
        ("60,a:50,b:60", "900,a:900", Diverged),
        ("60,a:50,F2:60", "990,a:900,R1:990", Diverged),
        ("60,a:50,L3:60", "900,a:70,F2:900", Diverged),
        ("20,a:20,A5:20", "90,a:90", Diverged),
    ] {
        let (first, second) = (position(one), position(other));
        assert_eq!(first.compare(&second), order, "{one} and {other}");
        assert_eq!(first.is_better_than(&second), order != Equal, "{one}");
        assert!(!second.is_better_than(&first), "{other}");
    }
}

#[test]
fn only_a_failover_or_an_administrator_gives_writes_up() {
    for (primary, own, may_replace) in [
        ("90,a:50,L2:90", "50,a:64", Some(true)),
        ("90,a:50,L2:90", "60,a:60", Some(false)),
        ("90,a:50,R1:90", "60,a:60", Some(false)),
        ("90,a:50,b:90", "60,a:60", Some(false)),
        ("90,a:50,F2:90", "60,a:60", Some(true)),
        ("90,a:50,F2:70,L3:90", "70,a:60,R1:70", Some(true)),
        ("90,a:50,F2:50,L3:90", "60,a:60", Some(false)),
        ("90,a:50,F3:90", "60,a:50,F2:60", Some(false)),
        ("90,a:50,C3:90", "60,a:50,C2:60", Some(true)),
        ("90,a:50,R1:55,C3:90", "60,a:50,C2:60", Some(true)),
        ("90,a:50,C2:55,L4:90", "60,a:50,C3:60", Some(false)),
        ("90,a:50,C3:55,L4:90", "60,a:50,C2:60", Some(true)),
        ("90,a:50,R1:55,F3:90", "60,a:60", Some(false)),
        ("90,a:90", "60,a:50,F2:60", Some(true)),
        ("0,A5:0", "60,a:60", Some(true)),
        ("0,A5:0", "60,F6:60", None),
        ("0,L5:0", "0,a:0", None),
        ("90,a:90", "1", None),
    ] {
        let found = position(primary).may_replace(&position(own));
        assert_eq!(found, may_replace, "{primary} and {own}");
    }
}

#[test]
fn a_history_supplies_the_earlier_terms() {
    for (own, history, longer) in [
        ("80,c:80", "30,a:10,b:20,c:50", "80,a:10,b:20,c:80"),
        ("50,c:50", "30,a:10,b:20,c:50", "30,a:10,b:20,c:50"),
        ("15,b:15", "30,a:10,b:20,c:50", "15,a:10,b:15"),
        ("90,b:15,d:90", "30,a:10,b:20,c:50", "90,a:10,b:15,d:90"),
        ("18,c:18,d:18", "30,a:10,b:20,c:50", "18,a:10,b:18,d:18"),
        ("90,d:90", "30,a:10", "90,d:90"),
    ] {
        let found = position(own).with_history(&position(history));
        assert_eq!(found, position(longer), "{own} with {history}");
    }
}

#[test]
fn restarts_without_writes_push_no_term_out() {
    let mut restarted = position("50,a:50");
    for random in 0..200 {
        let id = restarted.next_term(Cause::Restart, 7, random << 48);
        restarted.add(&id, 50);
        assert_eq!(restarted.terms.last().unwrap().0, id);
    }
    assert_eq!(restarted.terms.len(), TERMS_MAX);
    assert_eq!(restarted.compare(&position("40,a:40")), Order::Ahead);
}

#[test]
fn a_copy_is_detached_only_if_it_continues_the_same_primary() {
    let history = position("50,L2:0,F3:50");
    for (copy, is_detached) in [
        ("50,R3:50", true),
        ("50,R3:50,G3:50", true),
        ("50,F3:50,R3:50", false),
        ("50,L4:50,R4:50", false),
        ("50,R4:50", false),
        ("50,R2:50", false),
        ("50,a:50", false),
        ("0", false),
    ] {
        let found = position(copy).is_detached_from(&history);
        assert_eq!(found, is_detached, "{copy}");
    }
}
