//! Notices that a session without a connection has lost its access. No task drives such a session, so nothing else would.

use crate::access::Authorization;
use crate::services::Services;
use crate::topology::VirtualHost;
use fairlead_kernel::Time;
use std::sync::Arc;

/// A copy of a session's login and of what it consumes, so that a check needs no lock on the session.
pub struct AccessWatch {
    pub(super) services: Arc<Services>,
    pub(super) host: Option<Arc<VirtualHost>>,
    pub(super) authorization: Authorization,
    pub(super) consumed: Vec<String>,
}

impl AccessWatch {
    /// Whether a connection with this login and these consumers would be closed now.
    pub fn is_withdrawn(&mut self, now: Time) -> bool {
        let AccessWatch { services, host: Some(host), authorization, consumed } = self else { return false };
        if authorization.version() == services.metadata().version() && now < authorization.expires() {
            return false;
        }
        !authorization.begin_renewal(services.access())
            || authorization.renew(services.access(), host, consumed.iter().map(String::as_str), now).is_err()
    }
}
