//! Enforces a user's permissions on a connection.
//!
//! A request is checked on arrival. A publish is checked when its route is looked up, and only permitted
//! routes are cached, so there is no per-message cost. A consumer is checked when it starts and after each
//! permission change.

use super::check;
use super::limits::Account;
use super::{EVERYTHING, NOTHING, Principal};
use crate::access::logins::ADMINISTRATOR;
use crate::model::explain::explain;
use crate::runtime::audit;
use crate::runtime::janitor::NEVER;
use crate::session::Connection;
use crate::session::publish::route_cache::RouteCache;
use crate::topology::virtual_host::VirtualHost;
use fairlead_auth::needs;
use fairlead_auth::needs::{Need, Right};
use fairlead_auth::rights::Rights;
use fairlead_kernel::session::{CloseReason, Event, Publish, Request};
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;

/// What a connection may do, and what it counts for.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    /// `None` before the login, for the broker itself, and where nobody has to log in.
    pub(crate) principal: Option<Principal>,
    rights: Arc<Rights>,
    /// Whether the user may publish with the `user-id` of another user.
    pub(crate) impersonates: bool,
    /// The version of the broker's permissions that `rights` are of.
    version: u64,
    /// When the token ends.
    expires: Time,
    /// Whether the connection was told to close. It gets no rights again.
    shut_out: bool,
    /// The limits of the user and of the virtual host, once that is open.
    pub(super) accounts: Option<[Account; 2]>,
    /// The sessions that the accounts count.
    pub(super) sessions: u64,
    /// Until when the connection is not read, because it is above a rate.
    pub(super) paused_until: Option<Time>,
}

impl Default for Access {
    fn default() -> Access {
        Access {
            principal: None,
            rights: Arc::clone(&EVERYTHING),
            impersonates: false,
            version: 0,
            expires: NEVER,
            shut_out: false,
            accounts: None,
            sessions: 0,
            paused_until: None,
        }
    }
}

impl Access {
    pub(crate) fn allows_everything(&self) -> bool {
        self.rights.allow_everything()
    }

    /// The same rights and limits for a session's own handle.
    pub(crate) fn for_handle(&self) -> Access {
        Access { sessions: 0, paused_until: None, ..self.clone() }
    }
}

impl Connection {
    /// Enter a virtual host, if the user may and there is room.
    pub(crate) fn admit_to(&mut self, host: Arc<VirtualHost>, now: Time) -> Result<(), Refusal> {
        if self.user.is_some() {
            let allowed =
                self.rights_in(&host).ok_or_else(|| Refusal::ForbiddenHost(host.name().to_string()));
            let admitted = allowed.and_then(|_| self.count_in(&host));
            admitted
                .inspect_err(|refusal| audit::refusal(&self.own_actor(), host.name(), &explain(refusal)))?;
        }
        self.host = Some(host);
        self.renew_access(now);
        // A client must not get round its rate by a new connection.
        self.count_rate(0, now);
        Ok(())
    }

    /// Hold a session's own handle to the login of the connection that resumes it. That may be by another token.
    pub fn resume_on(&mut self, connection: &Connection, now: Time) {
        self.access.principal.clone_from(&connection.access.principal);
        self.access.shut_out = false;
        self.renew_access(now);
    }

    fn rights_in(&self, host: &VirtualHost) -> Option<Arc<Rights>> {
        match &self.access.principal {
            Some(principal) => self.broker.access().rights(principal, host.name()),
            None => Some(Arc::clone(&EVERYTHING)),
        }
    }

    /// When [`Connection::check_access`] has to be called at the latest, because a token ends.
    #[must_use]
    pub fn access_ends(&self) -> Option<Time> {
        Some(self.access.expires).filter(|expires| *expires != NEVER)
    }

    /// Follow changes of permissions, and the end of the token. A connection that may not go on gets
    /// [`Event::Close`].
    #[inline]
    pub fn check_access(&mut self, now: Time) {
        if self.access_has_changed() || now >= self.access.expires {
            self.renew_access(now);
        }
    }

    /// Whether [`Connection::check_access`] has a change to follow.
    #[inline]
    #[must_use]
    pub fn access_has_changed(&self) -> bool {
        self.access.version != self.broker.metadata().version()
    }

    #[cold]
    pub(crate) fn renew_access(&mut self, now: Time) {
        // The version is read first, so that a change during the rest is noticed next time.
        self.access.version = self.broker.metadata().version();
        // Whoever deletes a virtual host closes its connections.
        let host = self.host.clone().filter(|host| !host.is_gone());
        self.access.expires = NEVER;
        let (Some(host), true, false) = (host, self.role.has_login(), self.access.shut_out) else { return };
        self.renew_accounts(now);
        let token = self.access.principal.as_ref().and_then(|principal| principal.token.as_ref());
        self.access.expires = token.map_or(NEVER, |token| token.expires);
        if now >= self.access.expires {
            return self.shut_out("the token has expired".to_owned(), now);
        }
        if token.is_some_and(|token| !self.broker.logins().tokens().is_some_and(|it| it.trusts(token))) {
            return self.shut_out("the token's issuer is no longer trusted".to_owned(), now);
        }
        let tags =
            self.access.principal.as_ref().map(|principal| self.broker.logins().identity_of(principal).tags);
        self.access.impersonates = tags.is_some_and(|tags| tags.iter().any(|tag| tag == "impersonator"));
        let Some(rights) = self.rights_in(&host) else {
            return self.shut_out(Refusal::ForbiddenHost(host.name().to_string()).to_string(), now);
        };
        if Arc::ptr_eq(&rights, &self.access.rights) {
            return;
        }
        // Addresses for direct replies are no queues, and need no permission.
        let consumers = self
            .consumers
            .iter()
            .filter(|it| !it.cancelled && self.broker.queues().get(it.cell.id()).is_some());
        let needs: Vec<Need<'_>> = consumers.map(|consumer| Right::Read.queue(&consumer.cell.name)).collect();
        match check(&rights, None, &needs) {
            Ok(()) => self.set_rights(rights),
            Err(refusal) => self.shut_out(refusal.to_string(), now),
        }
    }

    fn set_rights(&mut self, rights: Arc<Rights>) {
        self.access.rights = rights;
        self.routes = RouteCache::default();
    }

    /// Take all rights and consumers away, and have the connection closed.
    pub(super) fn shut_out(&mut self, reason: String, now: Time) {
        self.audit_refusal(&reason);
        self.set_rights(Arc::clone(&NOTHING));
        (self.access.shut_out, self.access.expires) = (true, NEVER);
        let close = Event::Close { reason: CloseReason::NotAllowed(reason) };
        if !self.role.is_unlisted() {
            return self.outbox().send_urgently(close);
        }
        // A session's own handle outlives its connection. It must get nothing more when it is resumed.
        self.drop_consumers(now);
        self.outbox().send_first(close);
    }

    /// Check that the user has these permissions.
    ///
    /// # Errors
    /// One is missing. The audit trail has a line about it.
    pub fn permit(&self, needs: &[Need<'_>]) -> Result<(), Refusal> {
        check(&self.access.rights, self.host.as_deref(), needs).map_err(|refusal| self.refused(refusal))
    }

    /// Check that the user may do something that concerns the whole broker: an administrator may, and a user whom
    /// no permissions restrict.
    ///
    /// # Errors
    /// The user is neither. The audit trail has a line about it.
    pub fn permit_operation(&self, what: &str) -> Result<(), Refusal> {
        let everything = self.access.rights.allow_everything();
        let allowed = self.access.principal.as_ref().map_or(everything, |principal| {
            self.broker.logins().identity_of(principal).tags.iter().any(|tag| tag == ADMINISTRATOR)
                || (everything && self.broker.access().is_unrestricted(&principal.name) == Some(true))
        });
        if allowed {
            Ok(())
        } else {
            Err(self.refused(Refusal::Forbidden(format!("{what} without the tag {ADMINISTRATOR}"))))
        }
    }

    /// Check that the user may send messages with whatever keys to an exchange.
    ///
    /// # Errors
    /// A topic permission restricts the keys. The audit trail has a line about it.
    pub fn permit_any_key(&self, exchange: &str) -> Result<(), Refusal> {
        let need = Right::Write.exchange(exchange);
        if self.access.rights.allow_any_key(&need) {
            return Ok(());
        }
        Err(self.refused(Refusal::Forbidden(format!("{need} with any key"))))
    }

    #[inline]
    pub(crate) fn permit_request(&self, request: &Request) -> Result<(), Refusal> {
        if self.access.rights.allow_everything() { Ok(()) } else { self.permit(&needs::of_request(request)) }
    }

    /// Check a publish with all its routing keys.
    pub(crate) fn permit_publish(&self, publish: &Publish<'_>) -> Result<(), Refusal> {
        if self.access.rights.allow_everything() {
            return Ok(());
        }
        let message = &publish.message;
        let reader = self.broker.readers().of(message.origin);
        let extra = if publish.extra_keys { reader.extra_keys(message.head, true) } else { Vec::new() };
        let mut keys = std::iter::once(message.routing_key).chain(extra.iter().map(String::as_str));
        keys.try_for_each(|key| self.permit(&[Right::Write.topic(message.exchange, key)]))
    }

    /// Give the internal connection the rights that a client has now, or none if the client is not known.
    pub(crate) fn take_rights_of(&mut self, client: Option<&Access>) {
        self.access.principal = client.and_then(|client| client.principal.clone());
        let rights = client.and(self.host.as_ref()).and_then(|host| self.rights_in(host));
        self.set_rights(rights.unwrap_or_else(|| Arc::clone(&NOTHING)));
    }

    /// Write a change that no event tells of to the audit trail.
    pub fn audit_change(&self, name: &str, what: &str) {
        if let (Some(by), Some(host)) = (self.actor(), &self.host) {
            audit::change(&by, host.name(), name, what);
        }
    }

    /// Write a refusal to the audit trail, and return it.
    pub(crate) fn refused(&self, refusal: Refusal) -> Refusal {
        self.audit_refusal(&explain(&refusal));
        refusal
    }

    fn audit_refusal(&self, reason: &str) {
        let by = self.actor().unwrap_or_else(|| self.own_actor());
        audit::refusal(&by, self.host.as_ref().map_or("", |host| host.name()), &reason);
    }
}
