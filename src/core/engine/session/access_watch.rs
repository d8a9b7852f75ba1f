//! Notices that a session without a connection has lost its access. No task drives such a session, so nothing else would.

use super::consume::subscriptions::Subscriptions;
use super::declarations::Declared;
use super::table::SessionTable;
use crate::access::{Authorization, Use};
use crate::queue::Queues;
use crate::services::Services;
use crate::topology::VirtualHost;
use fairlead_kernel::{SessionId, Time};
use std::sync::Arc;

/// What a connection keeps using of which queues, apart from the consumers of the session `except`.
pub(super) fn uses<'a>(
    (subscriptions, declared, sessions): (&'a Subscriptions, &'a Declared, &'a SessionTable),
    queues: &'a Queues,
    except: Option<SessionId>,
) -> impl Iterator<Item = (Use, &'a str)> {
    let owned =
        declared.exclusive().iter().chain(sessions.owned()).filter(|it| queues.get(it.id()).is_some());
    subscriptions.uses(queues, except).chain(owned.map(|cell| (Use::Bindings, &*cell.name)))
}

/// A copy of a session's login and of what it uses, so that a check needs no lock on the session.
pub struct AccessWatch {
    pub(super) services: Arc<Services>,
    pub(super) host: Option<Arc<VirtualHost>>,
    pub(super) authorization: Authorization,
    pub(super) uses: Vec<(Use, String)>,
}

impl AccessWatch {
    /// Whether a connection with this login and these consumers would be closed now.
    pub fn is_withdrawn(&mut self, now: Time) -> bool {
        let AccessWatch { services, host: Some(host), authorization, uses } = self else { return false };
        if authorization.version() == services.metadata().version() && now < authorization.expires() {
            return false;
        }
        !authorization.begin_renewal(services.access())
            || authorization
                .renew(services.access(), host, uses.iter().map(|(kind, it)| (*kind, &**it)), now)
                .is_err()
    }
}
