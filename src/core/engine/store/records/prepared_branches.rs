//! Prepared branches in the journal. They are stored in the catalogue stream by transaction number. Their
//! work is in the streams of their queues, as for any open transaction.
//!
//! A checkpoint saves the queues one by one, each with its open transactions that are listed here. An
//! unlisted transaction is being prepared or completed, and the checkpoint waits for it. Otherwise the
//! checkpoint could contain a queue's state from before the completion without the completion record. A
//! number is therefore added or removed under the same lock as its record is appended.

use super::catalogue::CatalogueItem;
use crate::store::Store;
use fairlead_kernel::branch::Xid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Prepared branches by transaction number, each with its virtual host and its user.
pub(crate) type BranchesByNumber = BTreeMap<u64, (Arc<str>, Xid, Option<Arc<str>>)>;

/// The list of prepared branches. Rank: leaf, except that the journal's intake is locked under it.
#[derive(Debug, Default)]
pub(crate) struct PreparedBranches(Mutex<BranchesByNumber>);

impl PreparedBranches {
    pub(crate) fn of(found: BranchesByNumber) -> PreparedBranches {
        PreparedBranches(Mutex::new(found))
    }

    /// Whether that transaction is prepared and waits for its transaction manager.
    pub(crate) fn has(&self, number: u64) -> bool {
        self.0.lock().contains_key(&number)
    }

    /// The prepared branches of a virtual host, for a checkpoint.
    pub(crate) fn items_in(&self, host: &str) -> Vec<CatalogueItem> {
        let listed = self.0.lock();
        let of_host = listed.iter().filter(|(_, (name, ..))| **name == *host);
        of_host
            .map(|(number, (_, xid, owner))| CatalogueItem::Prepared(*number, xid.clone(), owner.clone()))
            .collect()
    }
}

impl Store {
    /// Records that a branch is prepared in all its queues.
    pub(crate) fn record_prepared(&self, host: &Arc<str>, number: u64, xid: &Xid, owner: Option<&Arc<str>>) {
        let mut listed = self.prepared.0.lock();
        self.record_item(host, &CatalogueItem::Prepared(number, xid.clone(), owner.cloned()));
        listed.insert(number, (Arc::clone(host), xid.clone(), owner.cloned()));
    }

    /// Record that a prepared branch is committed.
    pub(crate) fn record_branch_commit(&self, number: u64) {
        let mut listed = self.prepared.0.lock();
        listed.remove(&number);
        self.record_commit(number);
    }

    /// Record that a prepared branch is rolled back.
    pub(crate) fn record_branch_rollback(&self, host: &Arc<str>, number: u64) {
        let mut listed = self.prepared.0.lock();
        listed.remove(&number);
        self.record_item(host, &CatalogueItem::Undone(number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{decode, encode_named};

    #[test]
    fn a_branch_of_an_earlier_format_has_no_user() {
        #[derive(serde::Serialize)]
        enum Earlier {
            Prepared(u64, Xid),
        }
        let xid: Xid = "1:61:62".parse().unwrap();
        let stored = encode_named(&[7, 8].map(|number| Earlier::Prepared(number, xid.clone())));
        let read: Vec<CatalogueItem> = decode(&stored).unwrap();
        assert!(matches!(&read[..], [_, CatalogueItem::Prepared(8, same, None)] if *same == xid));
    }
}
