//! Records of the state that administrators create outside the topology: users, permissions, policies and
//! descriptions of virtual hosts.
//!
//! They have their own stream, with one MessagePack record per change. A checkpoint saves the records that
//! rebuild the current state from scratch, with many records per part.

use crate::model::{AdministeredChange, AdministeredState, decode, encode_named};
use crate::store::{ADMINISTERED, Store, kind};
use fairlead_journal::{Part, Rejected};
use std::sync::atomic::Ordering;

/// Most records in one part of a checkpoint.
const RECORDS_A_PART: usize = 1024;

impl Store {
    /// Record a change that is about to come into force.
    pub(crate) fn record_administered(&self, record: &AdministeredChange) {
        let payload = encode_named(record);
        let record = fairlead_journal::Record { stream: ADMINISTERED, kind: kind::ADMINISTERED, live: false };
        let position = self.append_record(record, &[Part::Slice(&payload)]);
        self.changed.fetch_max(position.map_or(u64::MAX, |position| position.0), Ordering::Release);
    }
}

/// The parts of a checkpoint.
pub(crate) fn parts(administered: &AdministeredState) -> Vec<Vec<u8>> {
    let records: Vec<AdministeredChange> = administered.records().collect();
    records.chunks(RECORDS_A_PART).map(encode_named).collect()
}

/// Decode a part of a checkpoint.
pub(crate) fn read_part(part: &[u8]) -> Result<Vec<AdministeredChange>, Rejected> {
    decode(part).map_err(|error| {
        Rejected(format!("cannot decode a snapshot of users, permissions and policies: {error}"))
    })
}

/// Decode a record's change.
pub(crate) fn read(payload: &[u8]) -> Result<AdministeredChange, Rejected> {
    decode(payload).map_err(|error| {
        Rejected(format!("cannot decode a change to users, permissions or policies: {error}"))
    })
}
