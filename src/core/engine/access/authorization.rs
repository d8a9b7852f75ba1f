//! The cached permissions of one connection.
//!
//! A request is checked on arrival. A publish is checked when its route is looked up, and only permitted
//! routes are cached, so a cached route has no per-message cost. A consumer is checked when it starts and after
//! each permission change.

use super::decision::check;
use super::{AccessControl, Action, EVERYTHING, NOTHING, Purpose, Subject};
use crate::runtime::NEVER;
use crate::topology::VirtualHost;
use fairlead_auth::needs::{Need, Right};
use fairlead_auth::rights::Rights;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::SUSPENDED_EXCHANGE;
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;

/// What a connection keeps using of a queue, and must therefore stay permitted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Use {
    /// It consumes from the queue.
    Messages,
    /// The queue is its own or serves its subscription, so the bindings are its choice of topics.
    Bindings,
}

/// What a connection may do.
#[derive(Clone, Debug)]
pub(crate) struct Authorization {
    subject: Subject,
    rights: Arc<Rights>,
    /// Whether the user may publish with the `user-id` of another user.
    impersonates: bool,
    /// The metadata version from which `rights` were derived.
    version: u64,
    /// When the token expires.
    expires: Time,
    /// Whether the connection was told to close. It does not regain its rights.
    is_revoked: bool,
    /// A queue of the connection, and the name under which its permissions are checked.
    alias: Option<Arc<(String, String)>>,
}

impl Authorization {
    /// That of a client which has not logged in.
    pub(crate) fn of_nobody() -> Authorization {
        Authorization {
            subject: Subject::Nobody,
            rights: Arc::clone(&NOTHING),
            impersonates: false,
            version: 0,
            expires: NEVER,
            is_revoked: false,
            alias: None,
        }
    }

    pub(crate) fn of_broker() -> Authorization {
        Authorization {
            subject: Subject::Broker,
            rights: Arc::clone(&EVERYTHING),
            ..Authorization::of_nobody()
        }
    }

    pub(crate) fn subject(&self) -> &Subject {
        &self.subject
    }

    /// Sets the subject. Its rights follow at the next [`Authorization::renew`].
    pub(crate) fn set_subject(&mut self, subject: Subject) {
        self.subject = subject;
    }

    /// Takes over the login of another connection, even after a revocation.
    pub(crate) fn take_login_of(&mut self, other: &Authorization) {
        (self.subject, self.is_revoked) = (other.subject.clone(), false);
    }

    #[inline]
    pub(crate) fn allows_everything(&self) -> bool {
        self.rights.allow_everything()
    }

    pub(crate) fn allows_any_key(&self, need: &Need<'_>) -> bool {
        self.rights.allow_any_key(need)
    }

    /// Checks that the subject may do `what`, which concerns the whole broker.
    pub(crate) fn permit_operation(&self, access: &AccessControl, what: &str) -> Result<(), Refusal> {
        access
            .authorize(&self.subject, Action::Operate(&self.rights))
            .map_err(|denial| denial.into_refusal(what))
    }

    pub(crate) fn impersonates(&self) -> bool {
        self.impersonates
    }

    pub(crate) fn permit(
        &self,
        access: &AccessControl,
        vhost: &str,
        needs: &[Need<'_>],
        purpose: Purpose,
    ) -> Result<(), Refusal> {
        needs.iter().try_for_each(|need| {
            let action = Action::Use(vhost, &self.rights, &[self.with_alias(*need)], purpose);
            access.authorize(&self.subject, action).map_err(|denial| denial.into_refusal(need.name))
        })
    }

    /// See [`Rights::are_undecided`].
    pub(crate) fn are_undecided(&self, needs: &[Need<'_>]) -> bool {
        self.rights.are_undecided(needs.iter().map(|need| self.with_alias(*need)))
    }

    fn with_alias<'a>(&'a self, need: Need<'a>) -> Need<'a> {
        match self.alias.as_deref() {
            Some((queue, alias)) if need.resource == Resource::Queue && need.name == queue => {
                Need { name: alias, ..need }
            }
            _ => need,
        }
    }

    /// Checks the permissions for a queue under another name from now on, unless only its earlier name is permitted.
    pub(crate) fn choose_alias(&mut self, queue: &str, alias: &str) {
        let earlier = self.with_alias(Right::Read.queue(queue)).name;
        let is_permitted =
            |name: &&str| check(&self.rights, None, &Right::ALL.map(|it| it.queue(name))).is_ok();
        let chosen = [alias, earlier, queue].into_iter().find(is_permitted).unwrap_or(alias);
        self.alias = Some(Arc::new((queue.to_owned(), chosen.to_owned())));
    }

    #[inline]
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// When the token expires, or [`NEVER`].
    #[inline]
    pub(crate) fn expires(&self) -> Time {
        self.expires
    }

    /// The user's current rights in a virtual host.
    pub(crate) fn rights_in(
        &self,
        access: &AccessControl,
        host: &VirtualHost,
    ) -> Result<Arc<Rights>, Refusal> {
        access
            .rights(&self.subject, host.name())
            .ok_or_else(|| Refusal::ForbiddenHost(host.name().to_string()))
    }

    /// Marks the rights as up to date, so that a change during [`Authorization::renew`] is noticed later.
    /// Returns false if they are revoked.
    pub(crate) fn begin_renewal(&mut self, access: &AccessControl) -> bool {
        (self.version, self.expires) = (access.metadata.version(), NEVER);
        !self.is_revoked
    }

    /// Looks up the rights again, and returns whether they have changed. They must still permit the connection's `uses`.
    /// The error is the reason to close the connection.
    pub(crate) fn renew<'q>(
        &mut self,
        access: &AccessControl,
        host: &VirtualHost,
        uses: impl Iterator<Item = (Use, &'q str)>,
        now: Time,
    ) -> Result<bool, String> {
        access.check_validity(&self.subject, now)?;
        let login = self.subject.login();
        self.expires = login.and_then(|it| it.token.as_ref()).map_or(NEVER, |token| token.expires);
        self.impersonates = access.authorize(&self.subject, Action::Impersonate).is_ok();
        let account = login.and_then(|it| it.account.as_ref());
        // The virtual host and the consumers stay permitted, and the next publish asks the backend again.
        if account.is_some_and(|account| self.rights.last_for(account)) {
            return Ok(true);
        }
        let rights = self.rights_in(access, host).map_err(|refusal| refusal.to_string())?;
        if Arc::ptr_eq(&rights, &self.rights) {
            return Ok(false);
        }
        for (kind, queue) in uses {
            match kind {
                Use::Messages => check(&rights, None, &[self.with_alias(Right::Read.queue(queue))]),
                // A backend's rights are new whenever its cache has expired.
                Use::Bindings if !rights.are_asked() && has_suspended_binding(host, queue) => {
                    return Err(
                        "the permissions have changed; connect again to resume the suspended filters"
                            .to_owned(),
                    );
                }
                Use::Bindings => check_bindings((&self.rights, &rights), host, queue),
            }
            .map_err(|refusal| refusal.to_string())?;
        }
        self.rights = rights;
        Ok(true)
    }

    /// Takes a subject with its current rights in `host`.
    pub(crate) fn act_as(&mut self, subject: Subject, access: &AccessControl, host: Option<&VirtualHost>) {
        self.subject = subject;
        self.rights =
            host.and_then(|host| self.rights_in(access, host).ok()).unwrap_or_else(|| Arc::clone(&NOTHING));
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.is_revoked
    }

    /// Removes all rights permanently.
    pub(crate) fn revoke(&mut self) {
        (self.subject, self.rights) = (Subject::Nobody, Arc::clone(&NOTHING));
        (self.impersonates, self.is_revoked, self.expires) = (false, true, NEVER);
    }
}

fn has_suspended_binding(host: &VirtualHost, queue: &str) -> bool {
    host.topology().bindings_of(queue).any(|binding| binding.source() == SUSPENDED_EXCHANGE)
}

/// Checks that a change of rights withdraws no binding of a queue.
fn check_bindings(
    (before, after): (&Rights, &Rights),
    host: &VirtualHost,
    queue: &str,
) -> Result<(), Refusal> {
    let topology = host.topology();
    topology
        .bindings_of(queue)
        .filter(|binding| topology.exchange(binding.source()).is_some_and(|it| !it.settings().internal))
        .map(|binding| [Right::Read.topic(binding.source(), binding.key())])
        .try_for_each(|need| {
            // An operator may have added a binding that the user could never have made. A backend has no earlier answers.
            let is_withdrawn = || match after.are_asked() {
                true => !after.are_undecided(need.into_iter()),
                false => check(before, Some(host), &need).is_ok(),
            };
            check(after, Some(host), &need)
                .or_else(|refusal| if is_withdrawn() { Err(refusal) } else { Ok(()) })
        })
}
