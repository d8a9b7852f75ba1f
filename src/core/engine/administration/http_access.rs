//! Support for the sessions, the permission check and the findings of the HTTP API.

use super::{Administration, Identity};
use crate::access::{Decision, PasswordStamp, Principal};
use fairlead_auth::LoginFault;
use fairlead_auth::backend::Grant;
use fairlead_auth::needs::Need;
use fairlead_kernel::session::Transport;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

impl Administration {
    /// The stamp of a password, or `None` if the user does not have this password. The check takes milliseconds.
    pub fn password_stamp(&self, user: &str, password: &[u8]) -> Option<PasswordStamp> {
        self.services().access().password_stamp(user, password)
    }

    /// Whether the user can still log in with the password that has this stamp.
    pub fn has_password(&self, user: &str, stamp: &PasswordStamp) -> bool {
        self.services().access().has_password(user, stamp)
    }

    /// Whether checking a password may wait for a service outside the broker.
    pub fn has_login_backends(&self) -> bool {
        self.services().logins().has_backends()
    }

    /// Returns the user of a valid session, with the current tags. `grant` is given for the user of a backend.
    ///
    /// # Errors
    /// The user no longer exists, or could not log in with a password over this connection.
    pub fn resume_login(
        &self,
        (user, grant): (&str, Option<&Grant>),
        (from, transport): (IpAddr, &Transport),
    ) -> Result<(Identity, Principal), LoginFault> {
        let (settings, logins) = (self.services().settings(), self.services().logins());
        settings.authentication.check_transport(transport)?;
        settings.authentication.check_origin(user, transport.loopback)?;
        let principal = grant
            .map_or_else(|| logins.known_user(user, transport), |grant| logins.resume(user, grant, from))?;
        Ok((logins.identity_of(&principal), principal))
    }

    /// A user's patterns for configure, write and read. `None` if the user may not use the virtual host.
    pub fn patterns(&self, principal: &Principal, vhost: &Arc<str>) -> Option<[String; 3]> {
        self.services().access().patterns(principal, vhost)
    }

    /// Finds the rule that grants or denies a permission to a user's AMQP connections.
    pub fn explain_permission(&self, user: &str, vhost: &str, need: Need<'_>) -> Decision {
        self.services().access().explain(user, &vhost.into(), need)
    }

    /// The users without any permission that were recently refused, or whose configuration lacks the key `permissions`.
    pub fn locked_out_users(&self) -> BTreeSet<Arc<str>> {
        self.services().access().locked_out_users()
    }

    /// Sets the function that answers the HTTP APIs of other nodes. It must not block. Only the first call has an effect.
    pub fn set_api_responder(&self, respond: impl Fn(&str) -> Option<String> + Send + Sync + 'static) {
        self.services().api_responder.get_or_init(|| Box::new(respond));
    }
}
