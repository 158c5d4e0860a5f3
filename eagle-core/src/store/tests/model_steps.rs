//! The keyspace against its plain model: random commands, transactions, rollbacks and restarts.

use proptest::prelude::*;

use super::super::{Access, Steps, View};
use super::model::{Model, Op, exec, op, open};
use crate::pmem::Sim;
use crate::pmem::sim::Survivors;

#[derive(Clone, Debug)]
pub(super) enum Step {
    One(Op),
    /// A transaction; committed or dropped.
    Exec(Vec<Op>, bool),
    /// Part of a transaction undone.
    Savepoint(Vec<Op>, Vec<Op>, Vec<Op>),
    /// A transaction that reuses its blocks. It runs the commands several times, and then as a nested script, which is kept or undone.
    Long {
        ops: Vec<Op>,
        keeps_script: bool,
        commits: bool,
    },
    Tick(u16),
    Expire,
    Reap,
    Restart,
}

/// Any step with such commands.
pub(super) fn step(op: BoxedStrategy<Op>) -> impl Strategy<Value = Step> {
    let ops = || prop::collection::vec(op.clone(), 1..6);
    prop_oneof![
        20 => op.clone().prop_map(Step::One),
        4 => (ops(), any::<bool>()).prop_map(|(ops, commit)| Step::Exec(ops, commit)),
        2 => (ops(), ops(), ops()).prop_map(|(a, b, c)| Step::Savepoint(a, b, c)),
        2 => (ops(), any::<[bool; 2]>()).prop_map(|(ops, [keeps_script, commits])| Step::Long { ops, keeps_script, commits }),
        1 => (1..200u16).prop_map(Step::Tick),
        1 => Just(Step::Expire),
        1 => Just(Step::Reap),
        1 => Just(Step::Restart),
    ]
}

/// Takes the steps on a fresh keyspace and on the model, and compares the two.
pub(super) fn agrees(steps: Vec<Step>) -> Result<(), TestCaseError> {
    let mut sim = Sim::new(32 << 20, 4);
    let (mut keyspace, mut worker) = open(&sim);
    let mut model = Model::default();
    let mut now_ms = 1000;
    for step in steps {
        match step {
            Step::One(op) => {
                let result = exec(&keyspace, &mut worker, std::slice::from_ref(&op), now_ms);
                prop_assert_eq!(result, model.apply(&op, now_ms));
            }
            Step::Exec(ops, commit) => {
                let guard = keyspace.pin();
                let mut view = keyspace.view(&mut worker, &guard, Access::All, now_ms);
                let mut after = model.clone();
                for op in &ops {
                    prop_assert_eq!(op.run(&mut view), after.apply(op, now_ms));
                }
                if commit {
                    view.commit();
                    model = after;
                }
            }
            Step::Savepoint(first, undone, last) => {
                let guard = keyspace.pin();
                let mut view = keyspace.view(&mut worker, &guard, Access::All, now_ms);
                for op in &first {
                    prop_assert_eq!(op.run(&mut view), model.apply(op, now_ms));
                }
                let savepoint = view.savepoint();
                for op in &undone {
                    let _ = op.run(&mut view);
                }
                view.rollback_to(savepoint);
                for op in &last {
                    prop_assert_eq!(op.run(&mut view), model.apply(op, now_ms));
                }
                view.commit();
            }
            Step::Long {
                ops,
                keeps_script,
                commits,
            } => {
                let guard = keyspace.pin();
                let mut view = keyspace.view(&mut worker, &guard, Access::All, now_ms);
                let (mut after, mut outer) = (model.clone(), view.begin_steps());
                repeat(&ops, &mut view, &mut outer, &mut after)?;
                let (savepoint, before_script) = (view.savepoint(), after.clone());
                let mut inner = view.begin_steps();
                repeat(&ops, &mut view, &mut inner, &mut after)?;
                if !keeps_script {
                    view.rollback_to(savepoint);
                    after = before_script;
                }
                view.end_step(&mut outer);
                repeat(&ops, &mut view, &mut outer, &mut after)?;
                if commits {
                    view.commit();
                    model = after;
                }
            }
            Step::Tick(ms) => now_ms += u64::from(ms),
            Step::Expire => {
                keyspace.expire_step(&mut worker, now_ms, 1000, &mut super::commit);
                keyspace.expire_fields_step(&mut worker, now_ms, 100_000, &mut super::commit);
                model.expire(now_ms);
            }
            Step::Reap => {
                keyspace.reap_step(&mut worker, 20);
            }
            Step::Restart => {
                drop(worker);
                drop(keyspace);
                let mut replay = sim.replay();
                while replay.step() {}
                sim = sim.after_crash(replay.image(Survivors::Nothing));
                (keyspace, worker) = open(&sim);
            }
        }
    }
    prop_assert_eq!(&Model::of(&keyspace, &mut worker), &model);
    let report = keyspace.check();
    prop_assert_eq!(report.faults, Vec::<String>::new());
    Ok(())
}

/// Runs the commands twice, each as a step.
fn repeat(
    ops: &[Op],
    view: &mut View<'_>,
    steps: &mut Steps,
    model: &mut Model,
) -> Result<(), TestCaseError> {
    for op in ops.iter().chain(ops) {
        prop_assert_eq!(op.run(view), model.apply(op, view.now_ms()));
        view.end_step(steps);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn behaves_like_a_map(steps in prop::collection::vec(step(op().boxed()), 1..120)) {
        agrees(steps)?;
    }
}
