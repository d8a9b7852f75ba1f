//! Keeps a restored broker away from the remotes of its original, which may still be running.
//!
//! A restore pauses every stored definition and gives it a *hold*. The hold explains the pause, and also prevents the
//! connections that a pause allows: the test of a Qpid link, and the deletion of a buffer queue. It ends when the
//! definition is resumed or deleted.

use super::store::{self, Change, Record};
use super::{Bridge, Bridges, Error};
use crate::definition::qpid::LinkRoute;
use crate::definition::{Component, from_json};
use crate::pump::Key;
use fairlead_engine::Broker;
use std::sync::Arc;

/// What the status of a held bridge says.
pub(super) const EXPLANATION: &str =
    "paused by a restore; once the original broker has stopped, start it with `fairlead ctl bridges resume`";

/// The changes that pause and hold all stored definitions, for [`Broker::record_restore`].
#[must_use]
pub fn holds_for_restore(broker: &Broker) -> Vec<Change> {
    let mut changes = Vec::new();
    for component in Component::ALL.into_iter().filter(|it| *it != Component::UpstreamSet) {
        for (key, record) in store::records(broker, component) {
            let key = store::record_key(component, &key);
            changes.extend(store::hold_key(&key).map(|hold| store::change(hold, Some(&true))));
            changes.push(store::change(key, Some(&Record { paused: true, ..record })));
        }
    }
    changes
}

impl Bridges {
    pub(super) fn has_hold(&self, component: Component, key: &Key) -> bool {
        let hold = store::hold_key(&store::record_key(component, key));
        hold.is_some_and(|hold| self.broker.administration().annotation(&hold).is_some())
    }

    /// Whether a restore has paused this bridge, and it has not been resumed since.
    #[must_use]
    pub fn is_held(&self, bridge: &Bridge) -> bool {
        // If the definition was deleted since the catalog was built, it may have had a hold.
        let is_held = |(component, key): &(Component, Key)| {
            self.has_hold(*component, key) || self.definitions.find(*component, key).is_none()
        };
        bridge.paused && bridge.record.as_ref().is_some_and(is_held)
    }

    /// Ends the pause and the hold of a bridge's definition, and those of the link that a Qpid route uses.
    pub(super) async fn resume_definitions(&self, bridge: &Bridge) -> Result<(), Error> {
        let link =
            bridge.record.as_ref().filter(|(it, _)| *it == Component::QpidRoute).and_then(|(_, key)| {
                let route = from_json::<LinkRoute>(&bridge.definition).ok()?;
                Some((Component::QpidLink, (Arc::clone(&key.0), Arc::from(route.link))))
            });
        for (component, key) in link.iter().chain(&bridge.record) {
            if let Some((record, is_durable)) =
                self.definitions.find(*component, key).filter(|(it, _)| it.paused)
            {
                let record = Record { paused: false, ..record };
                self.definitions.replace(*component, key, Some(record), is_durable).await?;
            }
        }
        Ok(())
    }
}
