//! Applies the Raft log to the membership and the application, and opens and closes links as incarnations
//! start and end.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use fairlead_consensus::codec::Codec;
use fairlead_consensus::{Boxed, Host, Members, View};

use super::roster::{Command, Snapshot};
use crate::net::messages::{Reply, Request};
use crate::state::{Shared, Stopping};
use crate::{Agreed, Application, LinkEnd, NodeId, RunId, link, net, rollback};

pub struct LogHost(pub Arc<Shared>);

impl LogHost {
    fn run_began(&self, application: &dyn Application, node: NodeId, run: RunId) {
        let mut state = self.0.lock();
        state.update_peers();
        let (now, own) = (state.now, state.run);
        let Some(peer) = state.peers.get_mut(&node) else { return };
        peer.last_sign = now;
        peer.redial.notify_one();
        let name = peer.contact.name.clone();
        drop(state);
        if let Some(own) = own {
            link::open(&self.0, application, own, node, run).spawn();
            tracing::info!(run = run.0, "node {name} has joined the cluster");
        }
    }

    /// Links are closed before the application hears of the end, so that no frame comes after it.
    fn run_ends(&self, run: RunId) {
        let mut state = self.0.lock();
        if state.run.take_if(|own| *own == run).is_none() {
            drop(state);
            return link::close(&self.0, run, LinkEnd::PeerEnded);
        }
        self.0.published.run.store(RunId::NONE.0, Ordering::Release);
        state.proposals.clear();
        state.peers.values_mut().for_each(|peer| peer.unlinked_run = None);
        let (peers, stopping) = (state.links.keys().copied().collect::<Vec<_>>(), state.stopping);
        drop(state);
        peers.into_iter().for_each(|peer| link::close(&self.0, peer, LinkEnd::Lost));
        if stopping == Stopping::No {
            tracing::warn!(run = run.0, "the cluster has declared this node down; it will rejoin");
        }
    }

    fn check_format(&self, format: u32) -> Result<(), String> {
        let newest = *self.0.options.formats.end();
        if format > newest {
            return Err(format!(
                "the cluster has format {format}, and this version supports at most {newest}"
            ));
        }
        Ok(())
    }

    fn finish(&self, index: u64) {
        self.0.published.applied.store(index, Ordering::Release);
        let forgotten = self.0.change(|state| {
            state.applied = index;
            state.update_peers();
            let done = state.own(self.0.process).map_or(0, |own| own.changes);
            while let Some(proposal) = state.proposals.pop_front_if(|proposal| proposal.number <= done) {
                state.own_log.last_change = (index, state.now);
                state.commit_times.add(state.now.saturating_sub(proposal.made).as_secs_f64());
            }
            state.roster.forgotten.contains(&state.id)
        });
        if forgotten {
            self.0.scope.fail(&net::handshake::forgotten(&self.0.options.name));
        }
    }
}

impl Host for LogHost {
    fn apply(&self, index: u64, data: Option<Bytes>) -> Result<(), String> {
        let commands = data.map(Vec::<Command>::decode).transpose().map_err(|error| error.to_string())?;
        let application = self.0.turn.lock();
        self.0.published.applying.store(index, Ordering::SeqCst);
        let mut list = Vec::new();
        for command in commands.iter().flatten() {
            {
                let mut state = self.0.lock();
                state.roster.apply(command, &mut list);
                rollback::apply(&mut state, command);
            }
            for agreed in list.drain(..) {
                match agreed {
                    Agreed::RunEnded(run) => self.run_ends(run),
                    Agreed::FormatRaised(format) => {
                        self.check_format(format)?;
                        tracing::info!(
                            format,
                            "the cluster format was raised; nodes of older versions are now refused"
                        );
                    }
                    Agreed::RunBegan(..) | Agreed::NodeForgotten(_) | Agreed::Change(..) => {}
                }
                application.apply(index, agreed).map_err(|error| error.0)?;
                if let Agreed::RunBegan(run, node, _) = agreed {
                    self.run_began(&**application, node, run);
                }
            }
        }
        self.finish(index);
        Ok(())
    }

    fn set_members(&self, members: Members) {
        let mut state = self.0.lock();
        if state.applied_members.voters != members.voters {
            state.members_since = state.now;
        }
        state.applied_members = members;
    }

    fn snapshot(&self) -> Bytes {
        let application = self.0.turn.lock().snapshot().into();
        let state = self.0.lock();
        let snapshot = Snapshot::new(state.roster.clone(), state.attested_positions.clone(), application);
        drop(state);
        snapshot.encode()
    }

    fn restore(&self, index: u64, snapshot: Bytes) -> Result<(), String> {
        let (roster, positions, bytes) =
            Snapshot::decode(snapshot).map_err(|error| error.to_string())?.into_parts();
        self.check_format(roster.format())?;
        let application = self.0.turn.lock();
        self.0.published.applying.store(index, Ordering::SeqCst);
        let before = {
            let mut state = self.0.lock();
            state.attested_positions = positions;
            std::mem::replace(&mut state.roster, roster.clone())
        };
        for member in
            before.members.values().filter(|member| member.running && !roster.is_running(member.run))
        {
            self.run_ends(member.run);
        }
        application.restore(&bytes).map_err(|error| error.0)?;
        tracing::info!(index, "this node is restoring a snapshot of the Raft log");
        for (node, member) in
            roster.members.iter().filter(|(_, member)| member.running && member.run > before.last_run)
        {
            self.run_began(&**application, *node, member.run);
        }
        self.finish(index);
        Ok(())
    }

    fn set_view(&self, view: View) {
        let (term, leader) = (view.term, view.leader);
        let before = self.0.change(|state| std::mem::replace(&mut state.view, view));
        if leader == Some(self.0.id.0) && before.leader != leader {
            tracing::info!(term, "this node is now the cluster leader");
        }
    }

    fn reaches(&self, node: u64) -> bool {
        self.0.lock().connection(NodeId(node)).is_some()
    }

    fn call(&self, node: u64, request: Bytes) -> Boxed<Option<Bytes>> {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            let Reply::Raft(answer) = net::dial::call(&shared, NodeId(node), Request::Raft(request)).await?
            else {
                return None;
            };
            Some(answer)
        })
    }
}
