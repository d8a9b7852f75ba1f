//! The logins, sessions and permission checks of the HTTP API and of bridges.

use super::{Administration, Identity};
use crate::access::{Action, Decision, Denial, Login, Subject, UserId};
use crate::model::ADMINISTRATOR;
use crate::runtime::audit;
use crate::runtime::counters::Counter;
use crate::runtime::events::Actor;
use fairlead_auth::LoginFault;
use fairlead_auth::backend::{Grant, LoginOrigin};
use fairlead_auth::needs::Need;
use fairlead_kernel::session::Transport;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

impl Administration {
    /// Checks a password or a token. This applies even where clients of AMQP need no password. The first check of a
    /// password takes milliseconds.
    ///
    /// # Errors
    /// Why the user may not log in. That is for the log, and not for the client.
    pub fn log_in(
        &self,
        name: &str,
        secret: &[u8],
        (from, transport): (IpAddr, &Transport),
    ) -> Result<Subject, LoginFault> {
        let services = self.services();
        let checked =
            services.logins().check_token(secret, transport, services.clock().now()).unwrap_or_else(|| {
                let origin = LoginOrigin { from, client_id: None, vhost: None, is_http: true };
                services.logins().check_password(name, secret, &origin, transport)
            });
        let login = checked.inspect_err(|_| services.counters().add(Counter::LoginsRefused, 1))?;
        Ok(Login { is_for_management: true, ..login }.into())
    }

    /// Decides whether a subject may do something.
    ///
    /// # Errors
    /// It may not. Unlike [`Administration::permit`], this audits nothing.
    pub fn authorize(&self, subject: &Subject, action: Action<'_>) -> Result<(), Denial> {
        self.services().access().authorize(subject, action)
    }

    /// Decides on the request of a client.
    ///
    /// # Errors
    /// It may not do this. The audit trail has a line if it lacks a permission.
    pub fn permit(&self, subject: &Subject, by: &Actor, action: Action<'_>) -> Result<(), Denial> {
        self.authorize(subject, action).inspect_err(|denial| {
            if let Denial::Object(refusal) = denial {
                audit::refusal(by, action.vhost().unwrap_or_default(), refusal);
            }
        })
    }

    /// Whether the clients of the user that has this name now may connect to a virtual host.
    pub fn may_connect(&self, user: &str, vhost: &str) -> bool {
        self.authorize(&self.services().logins().login_of(user).into(), Action::Enter(vhost)).is_ok()
    }

    /// The subject's name and current tags, if it has a name.
    pub fn identity(&self, subject: &Subject) -> Option<Identity> {
        let tags = match subject {
            Subject::User(login) => self.services().logins().tags_of(login),
            Subject::Socket => vec![ADMINISTRATOR.to_owned()],
            Subject::Nobody | Subject::Broker | Subject::Anonymous(_) => return None,
        };
        Some(Identity { name: subject.name(), tags: tags.into() })
    }

    /// Whether a login is still valid.
    pub fn is_valid(&self, subject: &Subject) -> bool {
        self.services().access().check_validity(subject, self.services().clock().now()).is_ok()
    }

    /// Whether a node must have a lease to know that the subject still has its access.
    pub fn needs_lease(&self, subject: &Subject) -> bool {
        self.services().access().needs_lease(subject)
    }

    /// The login for a session, which ends with this password or with the backend's grant. `None` if that has changed
    /// already. This takes milliseconds.
    pub fn start_session(&self, login: &Login, password: &[u8]) -> Option<Subject> {
        self.services().access().pinned(login, password).map(Subject::from)
    }

    /// Whether checking a password may wait for a service outside the broker.
    pub fn has_login_backends(&self) -> bool {
        self.services().logins().has_backends()
    }

    /// Returns the user of a valid session. `grant` is given for the user of a backend.
    ///
    /// # Errors
    /// The user no longer exists, or could not log in with a password over this connection.
    pub fn resume_session(
        &self,
        (user, id, grant): (&str, UserId, Option<&Grant>),
        (from, transport): (IpAddr, &Transport),
    ) -> Result<Subject, LoginFault> {
        let (settings, logins) = (self.services().settings(), self.services().logins());
        settings.authentication.check_transport(transport)?;
        settings.authentication.check_origin(user, transport.loopback)?;
        let login = grant
            .map_or_else(|| logins.known_user(user, transport), |grant| logins.resume(user, grant, from))?;
        let subject = Login { id: Some(id), is_for_management: true, ..login }.into();
        if self.is_valid(&subject) { Ok(subject) } else { Err(LoginFault::UnknownUser) }
    }

    /// A user's patterns for configure, write and read. `None` if the user may not use the virtual host.
    pub fn patterns(&self, login: &Login, vhost: &Arc<str>) -> Option<[String; 3]> {
        self.services().access().patterns(login, vhost)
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
