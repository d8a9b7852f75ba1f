//! The committed state of the cluster layer: members and their incarnations. A log entry is a list of
//! commands.
//!
//! A command may be logged twice or late, in which case it has no effect.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use fairlead_consensus::codec::Codec;

use crate::{Agreed, MAX_NODES, NodeId, RunId};
use fairlead_consensus::codec;

/// The format of a cluster that has never raised it.
const FIRST_FORMAT: u32 = 1;
pub const MAX_RUN: RunId = RunId((1 << 23) - 1);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contact {
    pub name: String,
    pub address: String,
}

impl fmt::Display for Contact {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} at {}", self.name, self.address)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Admit {
        node: NodeId,
        contact: Contact,
    },
    Forget {
        node: NodeId,
    },
    /// `after` is the node's last run, as far as it knows.
    Begin {
        node: NodeId,
        process: u64,
        after: RunId,
        contact: Contact,
    },
    End {
        run: RunId,
    },
    Change {
        run: RunId,
        number: u64,
        change: Bytes,
    },
    /// Every member offers this cluster format.
    RaiseFormat {
        format: u32,
    },
    /// The node has the log up to this index on its disk.
    Attest {
        node: NodeId,
        index: u64,
    },
    /// The node has its engine's journal up to this position on its disk.
    AttestPosition {
        node: NodeId,
        position: u64,
    },
    /// The node, whose last run this is, has committed data that the others lack.
    HasNewerData {
        node: NodeId,
        run: RunId,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub contact: Contact,
    /// Its last run, or `RunId::NONE`.
    pub run: RunId,
    pub running: bool,
    /// The process of that run.
    pub process: u64,
    /// The number of that run's last change.
    pub changes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    pub members: BTreeMap<NodeId, Member>,
    pub forgotten: BTreeSet<NodeId>,
    pub last_run: RunId,
    /// `None` until the format is first raised.
    pub raised: Option<Raised>,
    /// The members that have committed data which the others lack.
    pub newer_data: BTreeSet<NodeId>,
}

/// The part of the roster that a cluster gets when it first raises its format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Raised {
    pub format: u32,
    /// The last index that each member has attested.
    pub attested: BTreeMap<NodeId, u64>,
}

/// It has a tag, so that another format can follow.
#[derive(Debug, PartialEq, Eq)]
pub enum Snapshot {
    First {
        roster: Roster,
        application: Bytes,
    },
    Second {
        roster: Roster,
        raised: Raised,
        application: Bytes,
    },
    Third {
        roster: Roster,
        raised: Raised,
        positions: BTreeMap<NodeId, u64>,
        application: Bytes,
    },
    Fourth {
        roster: Roster,
        raised: Raised,
        positions: BTreeMap<NodeId, u64>,
        newer_data: BTreeSet<NodeId>,
        application: Bytes,
    },
}

impl Snapshot {
    /// The oldest form that holds this state. `positions` are the attested journal positions.
    pub fn new(mut roster: Roster, positions: BTreeMap<NodeId, u64>, application: Bytes) -> Snapshot {
        let newer_data = std::mem::take(&mut roster.newer_data);
        match roster.raised.take() {
            None => Snapshot::First { roster, application },
            Some(raised) if !newer_data.is_empty() => {
                Snapshot::Fourth { roster, raised, positions, newer_data, application }
            }
            Some(raised) if !positions.is_empty() => {
                Snapshot::Third { roster, raised, positions, application }
            }
            Some(raised) => Snapshot::Second { roster, raised, application },
        }
    }

    /// The arguments of [`Snapshot::new`].
    pub fn into_parts(self) -> (Roster, BTreeMap<NodeId, u64>, Bytes) {
        match self {
            Snapshot::First { roster, application } => (roster, BTreeMap::new(), application),
            Snapshot::Second { roster, raised, application } => {
                (Roster { raised: Some(raised), ..roster }, BTreeMap::new(), application)
            }
            Snapshot::Third { roster, raised, positions, application } => {
                (Roster { raised: Some(raised), ..roster }, positions, application)
            }
            Snapshot::Fourth { roster, raised, positions, newer_data, application } => {
                (Roster { raised: Some(raised), newer_data, ..roster }, positions, application)
            }
        }
    }
}

/// A [`Snapshot`] encodes the later fields beside the roster.
impl Codec for Roster {
    fn put(&self, out: &mut Vec<u8>) {
        self.members.put(out);
        self.forgotten.put(out);
        self.last_run.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, fairlead_consensus::Error> {
        let members = Codec::get(input)?;
        let forgotten = Codec::get(input)?;
        let last_run = Codec::get(input)?;
        Ok(Roster { members, forgotten, last_run, ..Roster::default() })
    }
}

codec!(struct Contact { name, address });
codec!(struct Member { contact, run, running, process, changes });
codec!(struct Raised { format, attested });
codec!(enum Snapshot {
    0 => First { roster, application },
    1 => Second { roster, raised, application },
    2 => Third { roster, raised, positions, application },
    3 => Fourth { roster, raised, positions, newer_data, application },
});
codec!(enum Command {
    0 => Admit { node, contact },
    1 => Forget { node },
    2 => Begin { node, process, after, contact },
    3 => End { run },
    4 => Change { run, number, change },
    5 => RaiseFormat { format },
    6 => Attest { node, index },
    7 => AttestPosition { node, position },
    8 => HasNewerData { node, run },
});

impl Member {
    fn end(&mut self) -> Option<Agreed<'static>> {
        std::mem::take(&mut self.running).then_some(Agreed::RunEnded(self.run))
    }
}

impl Roster {
    pub fn format(&self) -> u32 {
        self.raised.as_ref().map_or(FIRST_FORMAT, |raised| raised.format)
    }

    pub fn attested(&self, node: NodeId) -> u64 {
        self.raised.as_ref().and_then(|raised| raised.attested.get(&node).copied()).unwrap_or(0)
    }

    pub fn find(&self, name: &str) -> Option<NodeId> {
        self.members.iter().find(|(_, member)| member.contact.name == name).map(|(node, _)| *node)
    }

    pub fn is_running(&self, run: RunId) -> bool {
        self.members.values().any(|member| member.running && member.run == run)
    }

    fn running(&mut self, run: RunId) -> Option<&mut Member> {
        self.members.values_mut().find(|member| member.running && member.run == run)
    }

    pub fn admit(&mut self, node: NodeId, contact: &Contact) {
        if self.find(&contact.name).is_none()
            && !self.forgotten.contains(&node)
            && self.members.len() < MAX_NODES
        {
            self.members.entry(node).or_insert(Member { contact: contact.clone(), ..Member::default() });
        }
    }

    /// Carry out a command, and list what the application has to hear.
    pub fn apply<'a>(&mut self, command: &'a Command, agreed: &mut Vec<Agreed<'a>>) {
        match command {
            Command::Admit { node, contact } => self.admit(*node, contact),
            Command::Forget { node } => {
                if let Some(mut member) = self.members.remove(node) {
                    self.forgotten.insert(*node);
                    self.newer_data.remove(node);
                    self.raised.as_mut().map(|raised| raised.attested.remove(node));
                    agreed.extend(member.end());
                    agreed.push(Agreed::NodeForgotten(*node));
                }
            }
            Command::Begin { node, process, after, contact } => {
                let Some(member) = self.members.get_mut(node) else { return };
                let again = *process == member.process && *after == member.run;
                if (*process > member.process || again) && self.last_run < MAX_RUN {
                    agreed.extend(member.end());
                    self.newer_data.remove(node);
                    self.last_run.0 += 1;
                    let run = self.last_run;
                    *member = Member {
                        contact: contact.clone(),
                        run,
                        running: true,
                        process: *process,
                        changes: 0,
                    };
                    agreed.push(Agreed::RunBegan(run, *node, &contact.name));
                }
            }
            Command::RaiseFormat { format } => {
                if *format > self.format() {
                    self.raised.get_or_insert_default().format = *format;
                    agreed.push(Agreed::FormatRaised(*format));
                }
            }
            Command::Attest { node, index } => {
                if let Some(raised) = self.raised.as_mut().filter(|_| self.members.contains_key(node)) {
                    let attested = raised.attested.entry(*node).or_default();
                    *attested = (*attested).max(*index);
                }
            }
            Command::HasNewerData { node, run } => {
                self.newer_data.extend(self.members.get(node).filter(|it| it.run == *run).map(|_| *node));
            }
            // `rollback::apply` keeps the positions.
            Command::AttestPosition { .. } => {}
            Command::End { run } => agreed.extend(self.running(*run).and_then(Member::end)),
            Command::Change { run, number, change } => {
                if let Some(member) = self.running(*run).filter(|member| member.changes + 1 == *number) {
                    member.changes = *number;
                    agreed.push(Agreed::Change(*run, *number, change));
                }
            }
        }
    }
}
