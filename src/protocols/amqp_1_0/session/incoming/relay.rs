//! Resolves the addresses of messages on anonymous links.

use crate::context::{Context, session_of};
use crate::error::Fault;
use crate::message::Incoming;
use crate::nodes::{Hint, Resolver, Route, split_key};
use crate::procedure::Procedure;
use crate::session::Action;
use crate::spec::amqp_error;
use fairlead_kernel::Time;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const MAX_CACHED: usize = 2048;
/// What a name means changes when queues and exchanges are created or deleted.
const MAX_AGE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Relay {
    cache: BTreeMap<Box<str>, (Hint, Arc<Route>)>,
    expires: Time,
    /// The result for the transfer that is about to be decoded again.
    pub(super) resolved: Option<Result<Arc<Route>, Fault>>,
}

impl Relay {
    /// Like [`Relay::route`], but only reads the cache. Returns `None` if that is not enough.
    #[inline]
    pub(super) fn cached_route(&self, message: &mut Incoming<'_>, now: Time) -> Option<&Arc<Route>> {
        let (name, hint) = lookup_key(message.to?, message);
        let is_current = now < self.expires && self.resolved.is_none();
        self.cache.get(name).filter(|(cached, _)| is_current && *cached == hint).map(|(_, route)| route)
    }

    /// The route of a message. Returns `None` if the engine has to be asked first.
    ///
    /// The addresses of one exchange share a route without a key, so that a new key does not end the batch with a
    /// request to the engine. The key then replaces the subject in `message`, but not in its encoded head.
    pub(super) fn route(
        &mut self,
        message: &mut Incoming<'_>,
        channel: u16,
        cx: &mut Context,
    ) -> Result<Option<Arc<Route>>, Fault> {
        let missing = || {
            Fault::new(
                amqp_error::PRECONDITION_FAILED,
                "expected the property 'to', because the link has no target address",
            )
        };
        let address = message.to.ok_or_else(missing)?;
        if cx.timers.now() >= self.expires || self.cache.len() >= MAX_CACHED {
            self.cache.clear();
            self.expires = cx.timers.now().after(MAX_AGE);
        }
        let (name, hint) = lookup_key(address, message);
        if let Some(mut route) = self.resolved.take().transpose()? {
            if split_key(address).is_some() {
                route = Arc::new(Route { exchange: route.exchange.clone(), key: None, kind: route.kind });
            }
            self.cache.insert(name.into(), (hint, route));
        }
        if let Some((_, route)) = self.cache.get(name).filter(|(cached, _)| *cached == hint) {
            return Ok(Some(Arc::clone(route)));
        }
        let (address, creates_queues) = (address.to_owned(), cx.config.create_queues);
        let procedure = Procedure::new(session_of(channel), |engine| async move {
            Action::Resolved(Resolver { engine, creates_queues }.resolve_target(&address, hint).await)
        });
        cx.schedule(channel, Action::Run(procedure));
        Ok(None)
    }

    pub(super) fn forget(&mut self) {
        self.cache.clear();
    }
}

/// The cache's key for an address. If the address has a routing key, that becomes the subject of `message`.
#[inline]
fn lookup_key<'a>(address: &'a str, message: &mut Incoming<'a>) -> (&'a str, Hint) {
    let (name, key) = split_key(address).map_or((address, None), |(prefix, key)| (prefix, Some(key)));
    message.subject = key.or(message.subject);
    (name, Hint::of_jms_destination(message.jms_destination))
}
