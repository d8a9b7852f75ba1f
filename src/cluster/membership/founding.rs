//! Cluster bootstrap and joining.
//!
//! A node without a cluster repeatedly introduces itself to all its peers. If a peer belongs to a cluster,
//! that peer proposes to admit the node. If no peer does, the node whose name sorts first bootstraps a
//! cluster with all of them, unless a member of an existing cluster has connected (see `net::other_cluster`).
//!
//! A node that adopts the data of a single broker agrees to no other node's bootstrap. It bootstraps a cluster
//! alone when all peers have agreed, and admits them when its data is in the log.

use crate::problem::Problem;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fairlead_consensus::unless;
use tokio::sync::Notify;

use crate::log::roster::{Command, Contact};
use crate::net::dial::{MAX_PAUSE, MIN_PAUSE, pause};
use crate::net::handshake::{self, Hello, Purpose};
use crate::net::messages::{Reply, Request};
use crate::net::{Failure, conversation, other_cluster, printable};
use crate::state::{Shared, State};
use crate::{Error, MAX_NODES, NodeId};
use fairlead_consensus::codec;

/// How long an answer counts.
const ANSWER_LASTS: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The answer of a node that adopts the data of a single broker. Other such nodes recognise it by its wording.
const ADOPTING: &str = "it has the data of a single broker, and will bootstrap the cluster";

/// The beginning of a cluster. It is the same on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Charter {
    pub cluster: u64,
    pub founders: BTreeMap<NodeId, Contact>,
}

codec!(struct Charter { cluster, founders });

/// Who a node is, as its disk has it.
#[derive(Debug, PartialEq, Eq)]
pub enum Identity {
    New {
        id: NodeId,
    },
    Member {
        id: NodeId,
        name: String,
        charter: Charter,
    },
    /// The directory was found to be an old copy, and can never take part again.
    OldCopy,
}

codec!(enum Identity { 0 => New { id }, 1 => Member { id, name, charter }, 2 => OldCopy });

#[derive(Default)]
pub struct Founding {
    /// The configuration on which the answers in `peers` are based.
    configured: Arc<BTreeMap<String, String>>,
    /// The other configured nodes by name.
    pub peers: BTreeMap<String, Candidate>,
    /// Those that an operator has left out.
    pub without: BTreeSet<String>,
    /// The cluster that this node will belong to as soon as its disk has it.
    chosen: Option<Charter>,
}

impl Founding {
    /// Whether a configured peer belongs to a cluster.
    pub fn knows_member(&self) -> bool {
        self.peers.values().any(|peer| peer.has_cluster)
    }
}

#[derive(Default)]
pub struct Candidate {
    /// Who answers at its address.
    pub found: Option<(NodeId, Contact)>,
    /// When it last agreed to found a cluster with this node.
    agreed: Option<Duration>,
    /// Whether it had a cluster when it last answered.
    has_cluster: bool,
    pub problem: Option<Problem>,
    pub redial: Arc<Notify>,
}

/// Bootstraps a cluster, or is admitted to one.
pub async fn find_cluster(shared: &Arc<Shared>) -> Charter {
    let not_before = shared.runtime.now() + shared.options.bootstrap_delay;
    loop {
        if let Some(charter) = find_with_configured_peers(shared, not_before).await {
            return charter;
        }
    }
}

/// Returns `None` if the configured peers change first.
async fn find_with_configured_peers(shared: &Arc<Shared>, not_before: Duration) -> Option<Charter> {
    let configured = shared.configured_peers();
    let others = configured.iter().filter(|(name, _)| **name != shared.options.name);
    let contacts: Vec<_> = shared.change(|state| {
        let founding = &mut state.founding;
        founding.configured = Arc::clone(&configured);
        founding.without.retain(|name| configured.contains_key(name));
        founding.peers.clear();
        let contact = |(name, address): (&String, &String)| {
            let redial = Arc::clone(&founding.peers.entry(name.clone()).or_default().redial);
            (Contact { name: name.clone(), address: address.clone() }, redial)
        };
        others.map(contact).collect()
    });
    let ask = |(contact, redial)| keep_asking(shared, &configured, contact, redial);
    let asking = async {
        futures::future::join_all(contacts.into_iter().map(ask)).await;
        std::future::pending::<()>().await;
    };
    let outcome = shared.wait_for(|state| {
        if state.founding.chosen.is_none() {
            if shared.configured_peers() != configured {
                return Some(None);
            }
            if state.now >= not_before && other_cluster::caller(state).is_none() {
                state.founding.chosen = found(shared, state);
            }
        }
        state.founding.chosen.clone().map(Some)
    });
    unless(outcome, asking).await.flatten()
}

fn found(shared: &Shared, state: &State) -> Option<Charter> {
    let Founding { peers, without, .. } = &state.founding;
    if without.contains(&shared.options.name) || state.founding.knows_member() {
        return None;
    }
    let mut founders = BTreeMap::from([(shared.id, shared.contact())]);
    let is_adopting = shared.application.is_adopting();
    for (name, peer) in peers.iter().filter(|(name, _)| !without.contains(*name)) {
        let agrees = (is_adopting || *name > shared.options.name) && state.now < peer.agreed? + ANSWER_LASTS;
        let (id, contact) = peer.found.clone().filter(|_| agrees)?;
        founders.extend((!is_adopting).then_some((id, contact)));
    }
    Some(Charter { cluster: shared.runtime.random(), founders })
}

async fn keep_asking(
    shared: &Arc<Shared>,
    peers: &BTreeMap<String, String>,
    contact: Contact,
    redial: Arc<Notify>,
) {
    let (mut wait, mut was_reached) = (MIN_PAUSE, false);
    loop {
        let answer = ask(shared, peers, &contact).await;
        wait = if answer.is_ok() && !was_reached { MIN_PAUSE } else { (wait * 2).min(MAX_PAUSE) };
        was_reached = answer.is_ok();
        if let Err(Failure::Rejected(reason)) | Ok((_, Reply::Refused(reason))) = &answer {
            shared.warn(format!("cannot form a cluster with {contact}: {}", printable(reason)));
        }
        shared.change(|state| note(shared, state, &contact.name, answer));
        pause(shared, wait, &redial).await;
    }
}

async fn ask(
    shared: &Arc<Shared>,
    peers: &BTreeMap<String, String>,
    contact: &Contact,
) -> Result<(Hello, Reply), Failure> {
    let (stream, hello) = handshake::dial(shared, contact, None, Purpose::Introduction).await?;
    let is_adopting = shared.application.is_adopting();
    if is_adopting && hello.cluster.is_some() {
        // An introduction would make this node a member, and the cluster would take its queues for deleted ones.
        let reason = "it already belongs to a cluster, and only a new cluster can adopt the data of a single \
            broker; expected an empty data directory on all other nodes";
        return Ok((hello, Reply::Refused(reason.into())));
    }
    let request = Request::Introduce(peers.keys().cloned().collect());
    let call = conversation::call_once(shared, stream, &hello, request);
    let reply = unless(call, shared.runtime.sleep(ANSWER_WITHIN)).await.flatten().ok_or(Failure::Silent)?;
    if is_adopting && matches!(&reply, Reply::NotYet(reason) if reason == ADOPTING) {
        let (own, other) = (&shared.options.name, &contact.name);
        let reason = format!(
            "both {own} and {other} have the data of a single broker, and a cluster can adopt only one; \
             expected an empty data directory on all other nodes"
        );
        return Ok((hello, Reply::Refused(reason)));
    }
    Ok((hello, reply))
}

fn note(shared: &Shared, state: &mut State, name: &str, answer: Result<(Hello, Reply), Failure>) {
    let problem = |failure| Some(Problem::new(&failure, &shared.options.name, name));
    let founding = &mut state.founding;
    let Some(peer) = founding.peers.get_mut(name) else { return };
    (peer.found, peer.agreed) = (None, None);
    let (hello, reply) = match answer {
        Ok(answer) => answer,
        Err(failure) => return peer.problem = problem(failure),
    };
    peer.found = Some((hello.id, hello.contact));
    peer.has_cluster = hello.cluster.is_some();
    peer.problem = match reply {
        Reply::Welcome(charter) => {
            founding.chosen.get_or_insert(charter);
            None
        }
        Reply::NoCluster { without } => {
            founding
                .without
                .extend(without.into_iter().filter(|name| founding.configured.contains_key(name)));
            peer.agreed = Some(state.now);
            None
        }
        Reply::Refused(reason) => problem(Failure::Rejected(printable(&reason))),
        Reply::NotYet(reason) => problem(Failure::NotYet(printable(&reason))),
        Reply::Failed | Reply::Done | Reply::Raft(_) | Reply::Applied(_) => {
            problem(Failure::Rejected("it sent an unexpected response".into()))
        }
    };
}

/// Answers a node that has no cluster.
pub fn answer(shared: &Shared, state: &mut State, from: &Hello, names: &BTreeSet<String>) -> Reply {
    let (own, name) = (&shared.options.name, &from.contact.name);
    if shared.application.is_adopting() {
        return Reply::NotYet(ADOPTING.into());
    }
    if let Some(charter) = &state.charter {
        return match state.roster.find(name) {
            Some(id) if id == from.id => Reply::Welcome(charter.clone()),
            Some(id) if state.hears(id) => Reply::Refused(handshake::same_name(name)),
            Some(_) => Reply::Refused(handshake::other_disk(name)),
            None if state.roster.members.len().max(state.requests.len()) >= MAX_NODES => {
                Reply::Refused(format!("the cluster is full: the limit is {MAX_NODES} nodes"))
            }
            None => {
                state
                    .requests
                    .insert(from.id, Command::Admit { node: from.id, contact: from.contact.clone() });
                Reply::NotYet(format!("it is waiting for a majority of its cluster to admit {name}"))
            }
        };
    }
    if state.founding.configured.is_empty() {
        return Reply::NotYet("it is starting".into());
    }
    if !names.iter().eq(state.founding.configured.keys()) {
        let ours: BTreeSet<_> = state.founding.configured.keys().collect();
        return Reply::Refused(format!(
            "{name} has the peers {names:?} and {own} has {ours:?}; expected the same peers on both"
        ));
    }
    let founding = &state.founding;
    if founding.chosen.is_some() || founding.knows_member() {
        return Reply::NotYet("it is about to join a cluster".into());
    }
    if let Some(obstacle) = other_cluster::bootstrap_obstacle(state) {
        return Reply::NotYet(obstacle);
    }
    match founding.peers.get(name).and_then(|peer| peer.found.as_ref()) {
        Some((id, _)) if *id == from.id => Reply::NoCluster { without: founding.without.clone() },
        Some(_) => Reply::Refused(handshake::same_name(name)),
        None => Reply::NotYet(format!("it has not connected to {name} yet")),
    }
}

/// Stop waiting for these nodes.
pub fn leave_out(shared: &Shared, state: &mut State, names: &[String]) -> Result<(), Error> {
    if state.charter.is_some() || state.founding.chosen.is_some() {
        return Err(Error::Refused("this node already belongs to a cluster".into()));
    }
    if let Some(obstacle) = other_cluster::bootstrap_obstacle(state) {
        return Err(Error::Refused(obstacle));
    }
    let founding = &mut state.founding;
    if let Some((name, _)) = founding.peers.iter().find(|(_, peer)| peer.has_cluster) {
        return Err(Error::Refused(format!("{name} already belongs to a cluster")));
    }
    for name in names {
        if !founding.configured.contains_key(name) {
            return Err(Error::UnknownNode(name.clone()));
        }
        if *name == shared.options.name || founding.peers.get(name).is_some_and(|peer| peer.found.is_some()) {
            return Err(Error::Refused(format!(
                "{name} is reachable; only an unreachable node can be left out"
            )));
        }
    }
    founding.without.extend(names.iter().cloned());
    Ok(())
}
