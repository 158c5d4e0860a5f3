//! The plans of the commands, carried out on the model.

use super::placement::{Shard, place};
use super::*;
use crate::address::Address;
use crate::outcome::Failure;
use crate::release::Release;
use eagle_cluster::config_file::OpenSlot;
use eagle_cluster::{NodeId, SlotSet};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

fn id(number: usize) -> NodeId {
    NodeId::parse(format!("{number:040x}").as_bytes()).unwrap()
}

fn ids(numbers: impl IntoIterator<Item = usize>) -> Vec<NodeId> {
    numbers.into_iter().map(id).collect()
}

/// Adds empty nodes. Each word is a zone and a machine in it, such as `a1`.
fn with_nodes(mut cluster: Cluster, sites: &str) -> Cluster {
    for site in sites.split(' ') {
        let number = cluster.nodes.len();
        cluster.nodes.push(Node {
            site: Site {
                zone: site[..1].to_owned(),
                machine: site.to_owned(),
            },
            protocol: Some(Protocol::Valkey),
            is_dead: false,
            ..Node::dead(id(number), Address::new(site, 7000 + number as u16))
        });
    }
    cluster.has_met = false;
    cluster
}

fn nodes(sites: &str) -> Cluster {
    let none = Cluster {
        nodes: Vec::new(),
        has_met: false,
        unfinished: Vec::new(),
    };
    with_nodes(none, sites)
}

fn created(sites: &str, replicas: usize) -> Cluster {
    create(&nodes(sites), replicas).unwrap().after
}

fn grow(cluster: &Cluster, new: &[NodeId], shards: Option<usize>) -> Result<Plan, Failure> {
    let growth = Growth {
        nodes: new,
        shards,
        keeps_replicas: false,
    };
    add(cluster, &growth, &Weights::equal())
}

fn shrink(cluster: &Cluster, leaving: &[NodeId]) -> Result<Plan, Failure> {
    let mut leaving = leaving.to_vec();
    leaving.retain(|id| cluster.find(*id).is_some());
    remove(cluster, &leaving, &Weights::equal())
}

/// The number of slots and of replicas of each shard, sorted.
fn shape(cluster: &Cluster) -> Vec<(usize, usize)> {
    let shard = |node: &Node| (node.slots.len(), cluster.replicas_of(node.id).count());
    let mut shape: Vec<_> = cluster.owners().map(shard).collect();
    shape.sort_unstable();
    shape
}

fn replicas_in_the_primarys_zone(cluster: &Cluster) -> usize {
    let is_close = |node: &&Node| {
        node.primary.is_some() && node.site.shares_zone(&cluster.node(node.shard()).site)
    };
    cluster.living().filter(is_close).count()
}

/// Fails if the nodes would refuse the step, or if it would lose data.
fn check_safe(cluster: &Cluster, step: &Step) {
    let is_primary = |id: &NodeId| cluster.node(*id).primary.is_none();
    let has_no_slots = |id: &NodeId| cluster.node(*id).slots.is_empty();
    let is_safe = match step {
        Step::Assign(_, slots) => cluster.owners().all(|node| !node.slots.intersects(slots)),
        Step::Meet | Step::Close(..) => true,
        Step::Replicate(pairs) => (pairs.iter()).all(|(replica, primary)| {
            cluster.has_met && has_no_slots(replica) && is_primary(primary)
        }),
        Step::Detach(id) => !is_primary(id),
        Step::HandOver { primary, heir } => cluster.node(*heir).primary == Some(*primary),
        Step::Move(transfer, method) => {
            let (source, target) = (cluster.node(transfer.source), cluster.node(transfer.target));
            source.slots.contains_all(&transfer.slots)
                && is_primary(&target.id)
                && source.method_to(target) == Some(*method)
        }
        Step::Forget(ids) => {
            let is_stranded = |node: &Node| !ids.contains(&node.id) && ids.contains(&node.shard());
            ids.iter().all(has_no_slots) && !cluster.living().any(is_stranded)
        }
    };
    assert!(is_safe, "{step:?}");
}

/// Runs a command to its end, and also from every state in which it may be killed. All runs must end in the same shape, in
/// which the command has nothing to do.
fn outcome(cluster: &Cluster, command: impl Fn(&Cluster) -> Result<Plan, Failure>) -> Cluster {
    let finish = |cluster: &Cluster| {
        let mut cluster = cluster.clone();
        for step in command(&cluster).unwrap().steps {
            check_safe(&cluster, &step);
            cluster.apply(&step);
        }
        assert_eq!(command(&cluster).unwrap().steps, []);
        cluster
    };
    let (whole, mut killed) = (finish(cluster), cluster.clone());
    let in_parts = |step: Step| match step {
        Step::Replicate(pairs) => pairs
            .iter()
            .map(|pair| Step::Replicate(vec![*pair]))
            .collect(),
        Step::Move(transfer, method) if transfer.slots.len() > 1 => {
            let (mut first, mut rest) = (transfer.clone(), transfer);
            first.slots = first.slots.iter().take(first.slots.len() / 2).collect();
            rest.slots.subtract(&first.slots);
            vec![Step::Move(first, method), Step::Move(rest, method)]
        }
        step => vec![step],
    };
    for step in command(cluster)
        .unwrap()
        .steps
        .into_iter()
        .flat_map(in_parts)
    {
        killed.apply(&step);
        let resumed = finish(&killed);
        assert_eq!(shape(&resumed), shape(&whole), "after {step:?}");
        assert_eq!(resumed.nodes.len(), whole.nodes.len(), "after {step:?}");
        assert_eq!(
            replicas_in_the_primarys_zone(&resumed),
            replicas_in_the_primarys_zone(&whole),
            "after {step:?}"
        );
    }
    whole
}

#[track_caller]
fn check_refused(plan: Result<Plan, Failure>, words: &str) {
    let refusal = plan.unwrap_err().to_string();
    assert!(refusal.contains(words), "{refusal}");
}

#[test]
fn each_shard_of_a_new_cluster_has_a_node_in_each_zone() {
    let cluster = outcome(&nodes("a1 a2 a3 b1 b2 b3 c1 c2 c3"), |cluster| {
        create(cluster, 2)
    });
    assert_eq!(shape(&cluster), [(5461, 2), (5461, 2), (5462, 2)]);
    let zones = |nodes: Vec<&Node>| {
        let mut zones: Vec<&str> = nodes.iter().map(|node| node.site.zone.as_str()).collect();
        zones.sort_unstable();
        zones.concat()
    };
    assert_eq!(zones(cluster.owners().collect()), "abc");
    for primary in cluster.owners() {
        assert_eq!(
            zones(cluster.replicas_of(primary.id).chain([primary]).collect()),
            "abc"
        );
    }
}

#[test]
fn three_shards_become_six_and_then_two() {
    let three = with_nodes(created("a1 a1 b1 b1 c1 c1", 1), "a2 a2 b2 b2 c2 c2");
    let six = outcome(&three, |cluster| grow(cluster, &ids(6..12), None));
    assert_eq!(
        shape(&six),
        [[(2730, 1); 2].as_slice(), &[(2731, 1); 4]].concat()
    );
    assert_eq!(replicas_in_the_primarys_zone(&six), 0);

    let kept: Vec<NodeId> = six.owners().take(2).map(|node| node.id).collect();
    let leaving = six.living().filter(|node| !kept.contains(&node.shard()));
    let leaving: Vec<NodeId> = leaving.map(|node| node.id).collect();
    let two = outcome(&six, |cluster| shrink(cluster, &leaving));
    assert_eq!((shape(&two), two.nodes.len()), (vec![(8192, 1); 2], 4));
}

#[test]
fn a_new_shard_on_one_machine_exchanges_its_replica_unless_replicas_are_kept() {
    let cluster = with_nodes(created("a1 a1 b1 b1 c1 c1", 1), "d1 d1");
    let after = outcome(&cluster, |cluster| grow(cluster, &ids(6..8), None));
    assert_eq!(shape(&after), [(4096, 1); 4]);
    assert_eq!(replicas_in_the_primarys_zone(&after), 0);
    let has_moved = |node: &&Node| node.primary != cluster.node(node.id).primary;
    assert_eq!(after.nodes[..6].iter().filter(has_moved).count(), 1);

    let growth = Growth {
        nodes: &ids(6..8),
        shards: None,
        keeps_replicas: true,
    };
    let kept = outcome(&cluster, |cluster| add(cluster, &growth, &Weights::equal()));
    assert_eq!(kept.node(id(7)).primary, Some(id(6)));

    let repaired = outcome(&kept, |cluster| {
        rebalance(cluster, false, &Weights::equal())
    });
    assert_eq!(replicas_in_the_primarys_zone(&repaired), 0);
}

#[test]
fn replicas_alone_join_and_leave_without_a_move_of_slots() {
    let mut cluster = created("a1 b1", 0);
    cluster.nodes[0].slots = (0..10).collect();
    cluster.nodes[1].slots = (10..16384).collect();
    let cluster = with_nodes(cluster, "a2 b2");
    let grown = outcome(&cluster, |cluster| grow(cluster, &ids(2..4), Some(0)));
    assert_eq!(shape(&grown), [(10, 1), (16374, 1)]);
    assert_eq!(replicas_in_the_primarys_zone(&grown), 0);
    assert_eq!(
        shrink(&grown, &[id(2)]).unwrap().steps,
        [Step::Forget(vec![id(2)])]
    );
}

#[test]
fn a_primary_that_leaves_without_its_replica_hands_over() {
    let cluster = created("a1 b1 c1 a2 b2 c2", 1);
    let heir = cluster.replicas_of(id(0)).next().unwrap().id;
    let after = outcome(&cluster, |cluster| shrink(cluster, &[id(0)]));
    assert_eq!(after.node(heir).slots, cluster.node(id(0)).slots);
}

#[test]
fn the_nodes_of_a_machine_are_replaced_whether_they_run_or_not() {
    let running = with_nodes(created("a1 a1 b1 b1 c1 c1", 1), "a2 a2");
    let mut dead = running.clone();
    let heir = dead.replicas_of(id(0)).next().unwrap().id;
    dead.apply(&Step::HandOver {
        primary: id(0),
        heir,
    });
    for node in &mut dead.nodes[..2] {
        *node = Node::dead(node.id, node.address.clone());
    }
    for (cluster, owner) in [(running, id(6)), (dead, heir)] {
        let after = outcome(&cluster, |cluster| {
            let old = |number| cluster.find(id(number)).map(|node| node.id);
            replace(cluster, &[(old(0), id(6)), (old(1), id(7))])
        });
        assert_eq!(shape(&after), [(5461, 1), (5461, 1), (5462, 1)]);
        assert!(after.node(owner).slots.contains(0) && after.nodes.len() == 6);
        assert_eq!(replicas_in_the_primarys_zone(&after), 0);
    }
}

#[test]
fn a_witness_gets_neither_slots_nor_a_primary() {
    let with_witness = |cluster: Cluster, site: &str| {
        let mut cluster = with_nodes(cluster, site);
        cluster.nodes.last_mut().unwrap().is_witness = true;
        cluster
    };
    let check = |cluster: &Cluster, shards: &[(usize, usize)], witnesses: usize| {
        assert_eq!(shape(cluster), shards);
        let is_idle = |node: &&Node| node.primary.is_none() && node.slots.is_empty();
        assert_eq!(cluster.witnesses().filter(is_idle).count(), witnesses);
    };
    let one = outcome(&with_witness(nodes("a1 b1"), "c1"), |cluster| {
        create(cluster, 1)
    });
    check(&one, &[(16384, 1)], 1);
    assert_eq!(rebalance(&one, false, &Weights::equal()).unwrap().steps, []);

    let grown = with_witness(with_nodes(one, "a2 b2"), "c2");
    let two = outcome(&grown, |cluster| grow(cluster, &ids(3..6), None));
    check(&two, &[(8192, 1); 2], 2);
    check(
        &outcome(&two, |cluster| shrink(cluster, &[id(5)])),
        &[(8192, 1); 2],
        1,
    );

    let spare = with_witness(two, "c3");
    check_refused(replace(&spare, &[(Some(id(0)), id(6))]), "is a witness");
    let replaced = outcome(&spare, |cluster| {
        replace(cluster, &[(cluster.find(id(2)).map(|node| node.id), id(6))])
    });
    check(&replaced, &[(8192, 1); 2], 2);
}

#[test]
fn keys_that_the_target_cannot_read_pass_through_eagledb() {
    let mut cluster = created("a1 b1 c1", 0);
    (cluster.nodes[1].release, cluster.nodes[1].protocol) = (Release::Redis(7, 0), None);
    cluster.nodes[2].release = Release::Valkey(9, 1);
    let cluster = outcome(&cluster, |cluster| shrink(cluster, &[id(2)]));
    assert_eq!(shape(&cluster), [(8192, 0); 2]);
}

#[test]
fn impossible_wishes_are_refused_with_their_cause() {
    check_refused(create(&nodes("a1 b1 c1"), 1), "3 nodes cannot be divided");
    let formed = created("a1 b1 c1 a2 b2 c2", 1);
    check_refused(create(&formed, 0), "has 5461 slots (0-5460) already");
    check_refused(shrink(&formed, &ids(0..6)), "no shard would be left");
    check_refused(
        replace(&formed, &[(Some(id(0)), id(1))]),
        "belongs to another shard",
    );

    let mut cluster = with_nodes(formed, "a3");
    check_refused(grow(&cluster, &[id(6)], None), "have 2 nodes each");
    check_refused(
        grow(&cluster, &[id(6)], Some(2)),
        "--shards 2 needs a node for each",
    );
    cluster.nodes[6].lacks_login = true;
    check_refused(grow(&cluster, &[id(6)], Some(0)), "no `masterauth`");

    let mut mixed = nodes("a1 b1");
    mixed.nodes[0].release = Release::Valkey(9, 1);
    mixed.nodes[1].release = Release::Redis(7, 0);
    check_refused(create(&mixed, 1), "(Redis 7.0) cannot be a replica");
    let mixed = create(&mixed, 0).unwrap().after;
    check_refused(shrink(&mixed, &[id(0)]), "cannot read its keys");
}

#[test]
fn open_slots_are_finished_towards_the_shard_that_may_have_their_keys() {
    let cluster = created("a1 b1 c1 a2 b2 c2", 1);
    let replica = cluster.replicas_of(id(1)).next().unwrap().id;
    let steps = |marks: &[(usize, u16, OpenSlot)]| {
        let marks = marks
            .iter()
            .map(|(node, slot, mark)| (id(*node), *slot, *mark));
        close_open_slots(&cluster, marks)
    };
    let (to, from) = (OpenSlot::MigratingTo, OpenSlot::ImportingFrom);
    let marks = [
        (0, 1, to(id(1))),
        (1, 1, from(id(0))),
        (1, 2, from(id(0))),
        (0, 3, to(replica)),
        (0, 6000, to(id(1))),
    ];
    let transfer = Transfer {
        source: id(0),
        target: id(1),
        slots: (1..=3).collect(),
    };
    assert_eq!(
        steps(&marks).unwrap(),
        [
            Step::Close(id(0), SlotSet::from_iter([6000])),
            Step::Move(transfer, Method::KeyByKey)
        ]
    );
    let refusal = |marks| steps(marks).unwrap_err().to_string();
    let (lost, torn) = (
        [(0, 1, to(id(9)))],
        [(0, 1, to(id(1))), (2, 1, from(id(0)))],
    );
    assert!(refusal(&lost).contains("does not answer"));
    assert!(refusal(&torn).contains("several nodes"));
}

#[test]
fn no_even_placement_has_fewer_conflicts_or_moves_than_the_chosen_one() {
    const SHARDS: usize = 3;
    for seed in 0..200 {
        let mut rng = StdRng::seed_from_u64(seed);
        let count = rng.random_range(1..=6);
        let site = |_| format!("{}{}", rng.random_range('a'..='c'), rng.random_range(1..=2));
        let mut cluster = nodes(&(0..SHARDS + count).map(site).collect::<Vec<_>>().join(" "));
        for node in &mut cluster.nodes[SHARDS..] {
            node.primary = rng
                .random_bool(0.5)
                .then(|| id(rng.random_range(0..SHARDS)));
        }
        let (primaries, replicas) = cluster.nodes.split_at(SHARDS);
        let faults = |homes: &[usize]| {
            let pairs = || {
                replicas
                    .iter()
                    .zip(homes.iter().map(|home| &primaries[*home]))
            };
            let sizes =
                (0..SHARDS).map(|shard| homes.iter().filter(|home| **home == shard).count());
            (
                sizes.map(|size| size * size).sum::<usize>(),
                pairs()
                    .filter(|(one, its)| one.site.shares_machine(&its.site))
                    .count(),
                pairs()
                    .filter(|(one, its)| one.site.shares_zone(&its.site))
                    .count(),
                pairs()
                    .filter(|(one, its)| one.primary.is_some_and(|id| id != its.id))
                    .count(),
                (pairs().flat_map(|pair| pairs().map(move |other| (pair, other))))
                    .filter(|(a, b)| a.1.id == b.1.id && a.0.site.shares_zone(&b.0.site))
                    .count(),
            )
        };
        let every = (0..SHARDS.pow(count as u32)).map(|code| {
            let homes = (0..count as u32).map(|digit| code / SHARDS.pow(digit) % SHARDS);
            faults(&homes.collect::<Vec<_>>())
        });
        let shards = primaries.iter().map(|primary| Shard {
            primary,
            kept: Vec::new(),
        });
        let homes = place(
            &replicas.iter().collect::<Vec<_>>(),
            &shards.collect::<Vec<_>>(),
        );
        assert_eq!(Some(faults(&homes)), every.min(), "seed {seed}");
    }
}

/// The nodes with the highest numbers come and go, as the pods of a StatefulSet do. Their roles are random.
#[test]
fn scaling_reaches_any_shape_from_any_step_and_leaves_each_shard_a_copy() {
    let mut rng = StdRng::seed_from_u64(1);
    for _ in 0..40 {
        let [from, to] = [(); 2].map(|()| (rng.random_range(1..6), rng.random_range(0..3)));
        let [before, after]: [usize; 2] =
            [from, to].map(|(shards, replicas)| shards * (1 + replicas));
        let sites: Vec<String> = (0..before.max(after))
            .map(|number| format!("{}{number}", ["a", "b", "c"][rng.random_range(0..3)]))
            .collect();
        let mut cluster = created(&sites[..before].join(" "), from.1);
        for (number, site) in sites.iter().enumerate().skip(before) {
            let primary = cluster.node(id(rng.random_range(0..before))).shard();
            cluster = with_nodes(cluster, site);
            cluster.apply(&Step::Replicate(vec![(id(number), primary)]));
        }
        for _ in 0..before {
            let heir = id(rng.random_range(0..sites.len()));
            if let Some(primary) = cluster.node(heir).primary {
                cluster.apply(&Step::HandOver { primary, heir });
            }
        }
        let plan =
            |cluster: &Cluster| scale(cluster, &ids(0..after), to.1, &Weights::equal()).unwrap();
        for step in plan(&cluster).steps {
            check_safe(&cluster, &step);
            cluster.apply(&step);
            let has_copy = |node: &Node| cluster.replicas_of(node.id).any(|node| node.is_synced);
            assert!(
                from.1 == 0 || to.1 == 0 || cluster.owners().all(has_copy),
                "{from:?} to {to:?}: {step:?}"
            );
            let resumed = plan(&cluster).after;
            let is_even = |(slots, replicas): &(usize, usize)| {
                slots.abs_diff(16384 / to.0) <= 1 && *replicas == to.1
            };
            assert!(
                shape(&resumed).iter().all(is_even),
                "{from:?} to {to:?}: {step:?}"
            );
            assert_eq!(resumed.nodes.len(), after);
        }
        assert_eq!(shape(&cluster).len(), to.0);
        assert_eq!(plan(&cluster).steps, []);
    }
}
