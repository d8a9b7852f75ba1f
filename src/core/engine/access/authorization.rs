//! The cached permissions of one connection.
//!
//! A request is checked on arrival. A publish is checked when its route is looked up, and only permitted
//! routes are cached, so a cached route has no per-message cost. A consumer is checked when it starts and after
//! each permission change.

use super::{EVERYTHING, NOTHING, check};
use crate::access::AccessControl;
use crate::model::{ADMINISTRATOR, Principal};
use crate::runtime::NEVER;
use crate::topology::VirtualHost;
use fairlead_auth::needs::{Need, Right};
use fairlead_auth::rights::Rights;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::Reservation;
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;

/// What a connection may do.
#[derive(Clone, Debug)]
pub(crate) struct Authorization {
    /// `None` before the login, for the broker itself, and if authentication is disabled.
    principal: Option<Principal>,
    /// Whether the client was admitted because authentication was disabled.
    is_unauthenticated: bool,
    /// The generation of the stored user at the last renewal. It reveals a deletion that no renewal has seen.
    user_generation: Option<u64>,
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

impl Default for Authorization {
    fn default() -> Authorization {
        Authorization {
            principal: None,
            is_unauthenticated: false,
            user_generation: None,
            rights: Arc::clone(&EVERYTHING),
            impersonates: false,
            version: 0,
            expires: NEVER,
            is_revoked: false,
            alias: None,
        }
    }
}

impl Authorization {
    pub(crate) fn principal(&self) -> Option<&Principal> {
        self.principal.as_ref()
    }

    /// Sets the user. The rights follow at the next [`Authorization::renew`].
    pub(crate) fn set_principal(&mut self, principal: Option<Principal>) {
        (self.principal, self.user_generation, self.is_unauthenticated) = (principal, None, false);
    }

    /// Admits a client without a user, for as long as authentication is disabled.
    pub(crate) fn set_unauthenticated(&mut self) {
        (self.principal, self.user_generation, self.is_unauthenticated) = (None, None, true);
    }

    /// Takes over the login of another connection, even after a revocation.
    pub(crate) fn take_login_of(&mut self, other: &Authorization) {
        self.principal.clone_from(&other.principal);
        self.is_unauthenticated = other.is_unauthenticated;
        (self.user_generation, self.is_revoked) = (other.user_generation, false);
    }

    #[inline]
    pub(crate) fn allows_everything(&self) -> bool {
        self.rights.allow_everything()
    }

    pub(crate) fn allows_any_key(&self, need: &Need<'_>) -> bool {
        self.rights.allow_any_key(need)
    }

    /// Whether the user is an administrator, or is not restricted by any permission.
    pub(crate) fn allows_operations(&self, access: &AccessControl) -> bool {
        self.principal.as_ref().map_or(self.allows_everything(), |principal| {
            access.has_tag(principal, ADMINISTRATOR)
                || (self.allows_everything() && access.is_unrestricted(&principal.name) == Some(true))
        })
    }

    pub(crate) fn impersonates(&self) -> bool {
        self.impersonates
    }

    pub(crate) fn check(&self, host: Option<&VirtualHost>, needs: &[Need<'_>]) -> Result<(), Refusal> {
        needs.iter().try_for_each(|need| check(&self.rights, host, &[self.with_alias(*need)]))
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
        let Some(principal) = &self.principal else { return Ok(Arc::clone(&EVERYTHING)) };
        access.rights(principal, host.name()).ok_or_else(|| Refusal::ForbiddenHost(host.name().to_string()))
    }

    /// Marks the rights as up to date, so that a change during [`Authorization::renew`] is noticed later.
    /// Returns false if they are revoked.
    pub(crate) fn begin_renewal(&mut self, access: &AccessControl) -> bool {
        (self.version, self.expires) = (access.metadata.version(), NEVER);
        !self.is_revoked
    }

    /// Looks up the rights again, and returns whether they have changed. `consumed` names the queues that the
    /// connection must still be allowed to read, with their [subscriptions](check_subscriptions). The error is the
    /// reason to close the connection.
    pub(crate) fn renew<'q>(
        &mut self,
        access: &AccessControl,
        host: &VirtualHost,
        consumed: impl Iterator<Item = &'q str>,
        now: Time,
    ) -> Result<bool, String> {
        if self.is_unauthenticated && !access.runtime.settings().authentication.disabled {
            return Err("authentication is now required".to_owned());
        }
        let token = self.principal.as_ref().and_then(|principal| principal.token.as_ref());
        self.expires = token.map_or(NEVER, |token| token.expires);
        if now >= self.expires {
            return Err("the token has expired".to_owned());
        }
        if token.is_some_and(|token| !access.logins.tokens().is_some_and(|it| it.trusts(token))) {
            return Err("the token's issuer is no longer trusted".to_owned());
        }
        let account = self.principal.as_ref().and_then(|it| it.account.as_ref());
        if account.is_some_and(|account| account.grant().is_none()) {
            return Err("the login backend no longer accepts the login".to_owned());
        }
        let stored = self.principal.as_ref().filter(|it| it.has_internal_permissions());
        let generation = stored.and_then(|it| access.metadata.load().user_generation(&it.name));
        if std::mem::replace(&mut self.user_generation, generation).is_some_and(|it| generation > Some(it)) {
            return Err("the user was deleted and created again".to_owned());
        }
        self.impersonates =
            self.principal.as_ref().is_some_and(|principal| access.has_tag(principal, "impersonator"));
        // The virtual host and the consumers stay permitted, and the next publish asks the backend again.
        if account.is_some_and(|account| self.rights.last_for(account)) {
            return Ok(true);
        }
        let rights = self.rights_in(access, host).map_err(|refusal| refusal.to_string())?;
        if Arc::ptr_eq(&rights, &self.rights) {
            return Ok(false);
        }
        for queue in consumed {
            check(&rights, None, &[self.with_alias(Right::Read.queue(queue))])
                .and_then(|()| check_subscriptions((&self.rights, &rights), host, queue))
                .map_err(|refusal| refusal.to_string())?;
        }
        self.rights = rights;
        Ok(true)
    }

    /// Takes the current rights of the user in `host`, or no rights without a virtual host.
    pub(crate) fn act_as(
        &mut self,
        principal: Option<Principal>,
        access: &AccessControl,
        host: Option<&VirtualHost>,
    ) {
        self.set_principal(principal);
        self.rights =
            host.and_then(|host| self.rights_in(access, host).ok()).unwrap_or_else(|| Arc::clone(&NOTHING));
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.is_revoked
    }

    /// Removes all rights permanently.
    pub(crate) fn revoke(&mut self) {
        (self.rights, self.is_revoked, self.expires) = (Arc::clone(&NOTHING), true, NEVER);
    }
}

/// Checks that a change of rights withdraws no binding of a queue that stores subscriptions. Its client chooses topics
/// and never sees the queue, so topic permissions are what restricts that client.
fn check_subscriptions(
    (before, after): (&Rights, &Rights),
    host: &VirtualHost,
    queue: &str,
) -> Result<(), Refusal> {
    let topology = host.topology();
    // A backend would get one request for each subscription of each client.
    if after.are_asked()
        || topology.queue(queue).is_none_or(|it| it.settings().reservation != Some(Reservation::Subscription))
    {
        return Ok(());
    }
    topology
        .bindings_of(queue)
        .filter(|binding| topology.exchange(binding.source()).is_some_and(|it| !it.settings().internal))
        .map(|binding| [Right::Read.topic(binding.source(), binding.key())])
        // An operator may have added a binding that the user could never have made.
        .try_for_each(|need| {
            check(after, Some(host), &need).or_else(|refusal| {
                if check(before, Some(host), &need).is_ok() { Err(refusal) } else { Ok(()) }
            })
        })
}
