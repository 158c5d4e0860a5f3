//! The operations and the model with which streams are held to the laws of all types.

use proptest::prelude::*;

use crate::store::StreamId;
use crate::store::tests::crash::{add, stream};
use crate::store::tests::laws::{Subject, Transition};
use crate::store::tests::model::{Op, Value};
use crate::store::tests::streams::{StreamModel, StreamOp, stream_op};

pub(super) const SUBJECT: Subject = Subject {
    op: |db, key| {
        stream_op()
            .prop_map(move |op| Op::Stream { db, key, op })
            .boxed()
    },
    read: |view, db, key| Value::Stream(StreamModel::of(&view.stream(db, key).unwrap().unwrap())),
    values: || {
        vec![
            vec![add(3, 10), group(0), deliver(0, 0, 1)],
            groups(),
            ordered(),
            remembering(),
        ]
    },
    changes,
    // Such an entry fills a node.
    grow: |view, key, number| {
        let id = StreamId::new(number + 1, 0);
        view.edit_stream(0, key, true, |stream| {
            stream.add(id, &[b"field", &[1; 4200]])
        })
        .map(drop)
    },
};

fn group(group: u8) -> Op {
    stream(StreamOp::CreateGroup { group })
}

fn deliver(consumer: u8, from: u8, count: u8) -> Op {
    stream(StreamOp::Deliver {
        group: 0,
        consumer,
        from,
        count,
    })
}

fn order() -> Op {
    stream(StreamOp::Order { group: 0 })
}

fn groups() -> Vec<Op> {
    vec![
        add(18, 10),
        group(0),
        group(1),
        deliver(0, 0, 6),
        deliver(1, 4, 9),
    ]
}

/// The first group keeps its pendings in the order of delivery too.
fn ordered() -> Vec<Op> {
    [groups(), vec![order()]].concat()
}

fn remember(producer: u8, from: u8, count: u8) -> Op {
    stream(StreamOp::Remember {
        producer,
        from,
        count,
    })
}

fn retain(size_max: u8) -> Op {
    stream(StreamOp::Retain { size_max })
}

fn remembering() -> Vec<Op> {
    vec![add(1, 10), retain(3), remember(0, 4, 3), remember(1, 5, 1)]
}

fn changes() -> Vec<Transition> {
    let acknowledge = stream(StreamOp::Acknowledge {
        group: 0,
        from: 2,
        count: 5,
    });
    let delete_consumer = stream(StreamOp::DeleteConsumer {
        group: 0,
        consumer: 1,
    });
    // Groups that lie side by side: the two words that ordering stores share a cache line in only some of them.
    let one_pending = |group| {
        stream(StreamOp::Deliver {
            group,
            consumer: 0,
            from: 0,
            count: 1,
        })
    };
    let three = || {
        vec![
            group(0),
            group(1),
            group(2),
            add(1, 10),
            one_pending(1),
            one_pending(2),
        ]
    };
    vec![
        (three(), vec![stream(StreamOp::Order { group: 1 })]),
        (three(), vec![stream(StreamOp::Order { group: 2 })]),
        (vec![], vec![add(7, 10)]),
        (vec![add(1, 10)], vec![remember(0, 0, 1)]),
        // A message that is replaced, and one that pushes out the oldest.
        (remembering(), vec![remember(0, 6, 2)]),
        (remembering(), vec![remember(2, 0, 1)]),
        (remembering(), vec![retain(5)]),
        (vec![group(0)], vec![order()]),
        (groups(), vec![order()]),
        (groups(), vec![order(), deliver(2, 12, 3)]),
        (ordered(), vec![acknowledge]),
        (ordered(), vec![delete_consumer]),
        (ordered(), vec![stream(StreamOp::DestroyGroup { group: 0 })]),
        // Entries that are delivered again, and new ones.
        (ordered(), vec![deliver(2, 10, 6)]),
    ]
}
