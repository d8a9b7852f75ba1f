//! The subscriptions of a session, and the options with which they receive a message.

use super::BROWSER;
use crate::codec::control::Options;
use crate::codec::primitives::{property, put_variable};
use crate::topic::{self, Filter};
use fairlead_kernel::ConsumerId;
use std::collections::BTreeSet;

#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) filter: Filter,
    pub(crate) options: Options,
    /// The consumer of a shared subscription.
    pub(crate) consumer: Option<ConsumerId>,
}

/// What the matching subscriptions of a message ask for together.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Wanted {
    /// The highest QoS. `None` if no subscription takes the message.
    pub(crate) qos: Option<u8>,
    pub(crate) retain_as_published: bool,
    /// Whether a filter matches, even if it does not take the message.
    pub(crate) is_matched: bool,
}

impl Wanted {
    /// Adds a subscription, and appends its identifier to the `properties` of the PUBLISH.
    #[inline]
    pub(crate) fn add(
        &mut self,
        filter: &str,
        options: Options,
        (key, is_local): (&str, bool),
        properties: &mut Vec<u8>,
    ) {
        self.is_matched = true;
        if topic::hides(filter, key) || (options.no_local && is_local) {
            return;
        }
        self.qos = self.qos.max(Some(options.qos));
        self.retain_as_published |= options.retain_as_published;
        if options.id != 0 {
            properties.push(property::SUBSCRIPTION_ID);
            put_variable(properties, options.id as usize);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum List {
    Exact,
    Wildcard,
    Shared,
}

impl List {
    fn of(filter: &Filter) -> List {
        match filter.shared_queue {
            Some(_) => List::Shared,
            None if topic::has_wildcard(&filter.key) => List::Wildcard,
            None => List::Exact,
        }
    }
}

/// Most sessions have very few subscriptions, for which sorted lists take less memory than maps.
#[derive(Debug, Default)]
pub(crate) struct Filters {
    lists: [Vec<Subscription>; 3],
    /// The names of the stored filters that the user is not permitted to have.
    pub(crate) suspended: BTreeSet<String>,
    shared_consumers: u32,
    /// Whether the client is a bridge with MQTT 3, whose subscriptions have No Local and Retain As Published.
    pub(crate) is_bridge: bool,
    /// Whether a subscription has had No Local.
    pub(crate) has_no_local: bool,
    /// Whether the session has changed its user, or its user has lost the permission for a filter.
    pub(crate) has_withdrawn: bool,
}

impl Filters {
    pub(crate) fn len(&self) -> usize {
        self.lists.iter().map(Vec::len).sum()
    }

    #[inline]
    fn position(&self, list: List, name: &str) -> Result<usize, usize> {
        self.lists[list as usize].binary_search_by(|subscription| subscription.filter.name().cmp(name))
    }

    pub(crate) fn get(&self, filter: &Filter) -> Option<&Subscription> {
        let list = List::of(filter);
        self.position(list, filter.name()).ok().map(|index| &self.lists[list as usize][index])
    }

    /// Adds or replaces a subscription.
    pub(crate) fn insert(&mut self, subscription: Subscription) {
        self.suspended.remove(subscription.filter.name());
        self.has_no_local |= subscription.options.no_local;
        let list = List::of(&subscription.filter);
        let (position, list) =
            (self.position(list, subscription.filter.name()), &mut self.lists[list as usize]);
        match position {
            Ok(index) => list[index] = subscription,
            Err(index) => {
                list.reserve_exact(1);
                list.insert(index, subscription);
            }
        }
    }

    /// Whether the session has this filter, even if it is suspended.
    pub(crate) fn contains(&self, filter: &Filter) -> bool {
        self.get(filter).is_some() || self.suspended.contains(filter.name())
    }

    pub(crate) fn remove(&mut self, filter: &Filter) {
        self.suspended.remove(filter.name());
        let list = List::of(filter);
        if let Ok(index) = self.position(list, filter.name()) {
            self.lists[list as usize].remove(index);
        }
    }

    pub(crate) fn shared(&self) -> &[Subscription] {
        &self.lists[List::Shared as usize]
    }

    pub(crate) fn next_consumer(&mut self) -> ConsumerId {
        self.shared_consumers = self.shared_consumers % (u32::MAX - BROWSER.0) + 1;
        ConsumerId(BROWSER.0 + self.shared_consumers)
    }

    /// The keys of the subscriptions that lead a message to the session's own queue.
    pub(crate) fn matching<'f>(&'f self, key: &'f str) -> impl Iterator<Item = &'f str> {
        let wildcards = self.lists[List::Wildcard as usize].iter().map(|it| it.filter.key.as_str());
        wildcards
            .filter(move |filter| topic::matches(filter, key))
            .chain(self.position(List::Exact, key).ok().map(|_| key))
    }

    /// Matches a message of the session's own queue. See [`Wanted::add`].
    #[inline]
    pub(crate) fn wanted(&self, key: &str, is_local: bool, properties: &mut Vec<u8>) -> Wanted {
        let mut wanted = Wanted::default();
        if let Ok(index) = self.position(List::Exact, key) {
            wanted.add(key, self.lists[List::Exact as usize][index].options, (key, is_local), properties);
        }
        for Subscription { filter, options, .. } in &self.lists[List::Wildcard as usize] {
            if topic::matches(&filter.key, key) {
                wanted.add(&filter.key, *options, (key, is_local), properties);
            }
        }
        wanted
    }
}
