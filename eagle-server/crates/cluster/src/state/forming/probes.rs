//! Probes: links on which this node asks an address for its status, whichever node is there.

use super::message::{ANSWER, LIST_MAX, MODULE, QUESTION, Stage, Status};
use crate::NodeId;
use crate::address::IpText;
use crate::bus::{Body, Header, MessageFlags, encode};
use crate::state::links::{Direction, Link};
use crate::state::{ClusterState, Effect, LinkId};
use rand::seq::IndexedRandom;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// A probe or an asker that is silent for this long is dropped, in milliseconds.
const SILENCE_MS_MAX: u64 = 5000;

pub(super) struct Probe {
    link: LinkId,
    /// When the link was opened, or the last answer came.
    heard_ms: u64,
    answer: Option<Answer>,
}

/// A node's status, and the parts of the message's header that forming needs.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub status: Status,
    /// The address that was asked.
    pub asked: SocketAddr,
    /// The announced address, or else the one that was asked.
    pub ip: IpText,
    pub port: u16,
    pub pport: u16,
    pub cport: u16,
    pub primary: Option<NodeId>,
}

/// A node that asks this one.
pub(super) struct Asker {
    address: Option<SocketAddr>,
    stage: Stage,
    heard_ms: u64,
}

/// The bus address of a node; `None` if its IP address is unknown.
pub(super) fn bus_address(ip: &IpText, cport: u16) -> Option<SocketAddr> {
    Some(SocketAddr::new(ip.as_str().parse().ok()?, cport))
}

impl ClusterState {
    /// The latest answer from each address. One node may answer at several, and this node may be among them.
    pub(super) fn answers(&self) -> impl Iterator<Item = &Answer> {
        let probes = self.forming.probes.values();
        probes.filter_map(|probe| probe.answer.as_ref())
    }

    pub(super) fn answer_at(&self, address: &SocketAddr) -> Option<&Answer> {
        self.forming.probes.get(address)?.answer.as_ref()
    }

    /// One answer of each other node, if possible from an address that other machines can use.
    pub(super) fn others(&self) -> BTreeMap<NodeId, &Answer> {
        let mut others = BTreeMap::new();
        for answer in self.answers().filter(|one| one.status.id != self.my_id()) {
            let known = others.entry(answer.status.id).or_insert(answer);
            if known.asked.ip().is_loopback() {
                *known = answer;
            }
        }
        others
    }

    /// Whether a server accepts connections at this address and does not answer, as one without `cluster-form` does.
    pub(super) fn is_mute(&self, address: &SocketAddr) -> bool {
        let probe = self.forming.probes.get(address);
        probe.is_some_and(|probe| probe.answer.is_none() && self.is_open(probe.link))
    }

    pub(super) fn is_open(&self, link: LinkId) -> bool {
        (self.links.get(&link)).is_some_and(|link| !link.local_ip.is_empty())
    }

    /// This node's IP address, as far as it is known before the first ping.
    pub(super) fn own_ip(&self) -> IpText {
        let to_other = |probe: &&Probe| {
            (probe.answer.as_ref()).is_some_and(|answer| answer.status.id != self.my_id())
        };
        let probe = self.forming.probes.values().find(to_other);
        let link = probe.and_then(|probe| self.links.get(&probe.link));
        let seen = link.map(|link| link.local_ip);
        self.config.announce_ip.or(seen).unwrap_or(self.me().ip)
    }

    pub(super) fn seed_addresses(&self) -> impl Iterator<Item = SocketAddr> {
        let seeds = self.forming.seeds.iter();
        seeds.flat_map(|seed| seed.addresses.iter().flatten().copied())
    }

    /// The seeds, the nodes that ask this one or a seed, and the nodes of the table.
    pub(super) fn targets_of_empty_node(&self) -> Vec<SocketAddr> {
        let askers = self.forming.askers.values();
        let mut others: BTreeSet<SocketAddr> = askers.filter_map(|asker| asker.address).collect();
        others.extend(self.answers().flat_map(|answer| &answer.status.peers));
        let lines = self
            .forming
            .table
            .iter()
            .flat_map(|table| &table.file.nodes);
        others.extend(lines.filter_map(|line| bus_address(&line.ip, line.cport)));
        self.seed_addresses().chain(others).take(LIST_MAX).collect()
    }

    /// Drops the probes and askers whose links are down or silent.
    pub(super) fn expire_probes(&mut self) {
        let (links, now_ms) = (&self.links, self.now_ms);
        let mut silent = Vec::new();
        let mut is_alive = |link: LinkId, heard_ms: u64| {
            let is_alive = links.contains_key(&link) && now_ms < heard_ms + SILENCE_MS_MAX;
            silent.extend((!is_alive).then_some(link));
            is_alive
        };
        (self.forming.probes).retain(|_, probe| is_alive(probe.link, probe.heard_ms));
        (self.forming.askers).retain(|link, asker| is_alive(*link, asker.heard_ms));
        for link in silent {
            if self.links.contains_key(&link) {
                self.close_link(link);
            }
        }
    }

    /// Sends a question to each target, and closes all other probes.
    pub(super) fn ask(&mut self, targets: Vec<SocketAddr>) {
        let targets = BTreeSet::from_iter(targets);
        for (address, probe) in std::mem::take(&mut self.forming.probes) {
            if targets.contains(&address) {
                self.forming.probes.insert(address, probe);
            } else {
                self.close_link(probe.link);
            }
        }
        if targets.is_empty() {
            return;
        }
        self.forming.serial += 1;
        let mut status = self.status(self.forming.serial);
        // One table in each round is enough. A random source keeps a member with an old table from blocking this node.
        let members = self
            .answers()
            .filter(|answer| answer.status.stage == Stage::Member);
        let members: Vec<SocketAddr> = members.map(|answer| answer.asked).collect();
        let source = members.choose(&mut self.rng).copied();
        for address in targets {
            let link = match self.forming.probes.get(&address) {
                Some(probe) if self.is_open(probe.link) => probe.link,
                Some(_) => continue,
                None => self.open_probe(address),
            };
            status.wants_table = status.stage == Stage::Empty && source == Some(address);
            self.send_status(link, QUESTION, status.encode(""));
        }
    }

    fn open_probe(&mut self, address: SocketAddr) -> LinkId {
        let link = self.new_link(Link {
            direction: Direction::Outbound,
            node: None,
            created_ms: self.now_ms,
            peer_ip: address.ip().into(),
            local_ip: IpText::EMPTY,
            wants_networks: false,
            tally: Default::default(),
        });
        self.effect(Effect::Connect {
            link,
            ip: address.ip().to_string(),
            cport: address.port(),
        });
        let probe = Probe {
            link,
            heard_ms: self.now_ms,
            answer: None,
        };
        self.forming.probes.insert(address, probe);
        link
    }

    fn status(&self, serial: u64) -> Status {
        let forming = &self.forming;
        let own = forming.attempt.as_ref().map(|attempt| attempt.promise);
        Status {
            id: self.my_id(),
            serial,
            stage: self.stage(),
            shape: forming.shape,
            zone: forming.zone,
            shard: self.my_shard_id(),
            host_name: self.me().host_name.clone(),
            promise: own.or(forming.promise.map(|(promise, _)| promise)),
            roster: Vec::new(),
            peers: Vec::new(),
            knows_you: false,
            wants_table: false,
        }
    }

    fn send_status(&mut self, link: LinkId, kind: u8, payload: String) {
        // A server that knows this node's ID would take the probe for the node's link, and close the real one.
        let sender = NodeId::parse(&[b'0'; NodeId::BYTES]).expect("zeros are digits");
        let header = Header {
            sender,
            marks: 0,
            ..self.header(MessageFlags::default())
        };
        let body = Body::Module {
            module: MODULE,
            kind,
            payload: payload.into(),
        };
        self.send_frame(link, encode(&header, &body));
    }

    pub(super) fn on_question(&mut self, link: LinkId, header: &Header, payload: &[u8]) {
        let Some((question, _)) = Status::decode(payload) else {
            return;
        };
        let asker = Asker {
            address: bus_address(&self.address_of(link, header), header.cport)
                .filter(|_| question.id != self.my_id()),
            stage: question.stage,
            heard_ms: self.now_ms,
        };
        self.forming.askers.insert(link, asker);
        self.note_address(&question.id, link, header);
        let mut status = self.status(question.serial);
        status.knows_you = self.lookup(&question.id).is_some();
        if question.stage == Stage::Empty {
            let askers = self.forming.askers.values();
            let empty = askers.filter(|asker| asker.stage == Stage::Empty);
            status.peers = empty
                .filter_map(|asker| asker.address)
                .take(LIST_MAX)
                .collect();
            if let Some(attempt) = &self.forming.attempt {
                status.roster.clone_from(&attempt.roster);
            }
        }
        let table = match question.wants_table {
            true => self.config_text(),
            false => String::new(),
        };
        self.send_status(link, ANSWER, status.encode(&table));
    }

    pub(super) fn on_answer(&mut self, link: LinkId, header: &Header, payload: &[u8]) {
        let Some((status, table)) = Status::decode(payload) else {
            return;
        };
        let (id, ip) = (status.id, self.address_of(link, header));
        let mut probes = self.forming.probes.iter_mut();
        let Some((asked, probe)) = probes.find(|(_, probe)| probe.link == link) else {
            return;
        };
        let answer = Answer {
            status,
            asked: *asked,
            ip,
            port: header.port,
            pport: header.pport,
            cport: header.cport,
            primary: header.primary,
        };
        (probe.heard_ms, probe.answer) = (self.now_ms, Some(answer));
        self.note_address(&id, link, header);
        if !table.is_empty() && self.stage() == Stage::Empty {
            self.note_table(table);
        }
    }
}
