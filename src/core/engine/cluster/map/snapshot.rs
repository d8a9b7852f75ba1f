//! Encodes the cluster metadata as its head and the changes that rebuild it.
//!
//! The changes are generated while they are written. A temporary copy of a large topology takes megabytes, which the
//! allocator keeps for each thread that has made one.

use super::{Change, Head, Map};
use crate::model::{decode, write_named};
use crc32c::Crc32cWriter;
use fairlead_cluster_api::Unreadable;
use fairlead_kernel::topology::{Topology, TopologyCommand};
use serde::ser::SerializeSeq;
use serde::{Serialize, Serializer};
use std::io::{self, BufWriter, Write};
use std::sync::Arc;

/// Has the same encoding as a [`Change`].
#[derive(Serialize)]
enum StreamedChange<'a> {
    Topology(&'a str, #[serde(serialize_with = "serialize_declarations")] &'a Topology),
    #[serde(untagged)]
    Other(Change),
}

/// Writes the commands of [`super::declarations`] one at a time.
fn serialize_declarations<S: Serializer>(topology: &Topology, serializer: S) -> Result<S::Ok, S::Error> {
    let declared = || topology.exchanges().filter(|exchange| !exchange.is_system());
    let exchanges = declared().map(|it| TopologyCommand::DeclareExchange {
        name: Arc::clone(it.name()),
        settings: Arc::clone(it.settings()),
    });
    let queues = topology.queues().map(|it| TopologyCommand::DeclareQueue {
        id: it.id(),
        name: Arc::clone(it.name()),
        settings: Arc::clone(it.settings()),
    });
    let bindings = topology.bindings().map(|it| TopologyCommand::Bind(it.to_binding()));
    // The encoder would buffer a list of unknown length.
    let count = declared().count() + topology.queue_count() + topology.bindings().count();
    let mut list = serializer.serialize_seq(Some(count))?;
    exchanges.chain(queues).chain(bindings).try_for_each(|command| list.serialize_element(&command))?;
    list.end()
}

impl Map {
    /// The index of the last entry, and the checksum of the snapshot.
    pub(crate) fn hash(&self) -> (u64, u64) {
        let mut checksum = Crc32cWriter::new(io::sink());
        self.write_snapshot(&mut checksum);
        (self.head.index, checksum.crc32c().into())
    }

    pub(crate) fn snapshot(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write_snapshot(&mut bytes);
        bytes
    }

    /// Writing to `out` must not fail.
    fn write_snapshot(&self, out: &mut dyn Write) {
        let administered = Change::Administered(self.administered.records().collect());
        let replies =
            self.replies.iter().map(|(token, queue)| Change::ReplyAddress(token.clone(), Some(*queue)));
        let mut changes = vec![StreamedChange::Other(administered)];
        changes.extend(self.hosts.iter().map(|(host, topology)| StreamedChange::Topology(host, topology)));
        changes.extend(replies.map(StreamedChange::Other));
        write_named(&mut BufWriter::new(out), &(&self.head, changes));
    }

    pub(crate) fn restore(snapshot: &[u8]) -> Result<Map, Unreadable> {
        let (head, changes): (Head, Vec<Change>) = decode(snapshot)
            .map_err(|error| Unreadable(format!("cannot decode a cluster metadata snapshot: {error}")))?;
        let mut map = Map { head, ..Map::default() };
        changes.iter().for_each(|change| map.change(change));
        Ok(map)
    }
}
