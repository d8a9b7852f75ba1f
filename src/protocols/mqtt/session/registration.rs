//! A connection's epoch at the [owner](crate::owner), and the answers that it has received.

use crate::owner::{Action, Command, Epoch, Link, Outcome};
use fairlead_kernel::Time;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An epoch that the owner may have begun. Dropping it ends the epoch, so no failure of a connection can lose its will.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) link: Arc<dyn Link>,
    pub(crate) vhost: String,
    pub(crate) client: Arc<str>,
    pub(crate) epoch: Epoch,
    pub(crate) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The owner has not confirmed the epoch in time.
    Uncertain,
    Open,
    Closed,
}

impl Drop for Registration {
    fn drop(&mut self) {
        if self.stage != Stage::Closed {
            let (client, action) =
                (self.client.to_string(), Action::Close { expiry: None, discards_will: false });
            self.link
                .submit(&self.vhost, Command { client, epoch: self.epoch, number: 0, at: Time(0), action });
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct OwnerState {
    /// `None` only in the placeholder that remains while a procedure has the state.
    pub(crate) link: Option<Arc<dyn Link>>,
    pub(crate) registration: Option<Box<Registration>>,
    /// Whether messages that have bypassed the owner may still be on their way to their queues.
    pub(crate) has_bypassed: bool,
    pub(crate) last_number: u64,
    pub(crate) answers: BTreeMap<u64, Outcome>,
}

impl OwnerState {
    /// See [`Link::agent`].
    pub(crate) fn agent(&self) -> u64 {
        self.link.as_ref().map_or(0, |link| link.agent())
    }

    pub(crate) fn stage(&self) -> Option<Stage> {
        self.registration.as_ref().map(|it| it.stage)
    }

    pub(crate) fn set_stage(&mut self, stage: Stage) {
        self.registration.iter_mut().for_each(|it| it.stage = stage);
    }
}
