//! The configuration of permissions, and of the limits of users and virtual hosts.

use crate::config::yaml::section::Section;
use crate::config::yaml::values::{integer, name, size, text};
use fairlead_engine::access::{Holder, Limit};
use fairlead_engine::administration::{Permission, TopicPermission};
use fairlead_engine::auth::variables::expand;
use fairlead_kernel::topology::check_pattern;
use std::cell::RefCell;
use std::collections::BTreeSet;

/// Limits with their values.
pub type SetLimits = Vec<((Holder, Limit), u64)>;

/// The virtual host need not be in the file: it may be made over HTTP.
fn vhost(item: &Section) -> String {
    item.optional("vhost", name).unwrap_or_else(|| "/".to_owned())
}

pub(super) fn pattern(item: &Section, key: &'static str, in_force: impl Fn(&str) -> String) -> String {
    let pattern = item.optional(key, text).unwrap_or_default();
    if let Err(reason) = check_pattern(&in_force(&pattern)) {
        item.fault(key, format!("{pattern:?}, expected a regular expression: {reason}"));
    }
    pattern
}

/// Reads a user's permissions; `None` if the key is not there. With nothing behind the key, the user may do nothing.
pub(super) fn read(section: &Section, user: &str) -> Option<Vec<Permission>> {
    let seen = RefCell::new(BTreeSet::new());
    let permissions = section.items("permissions", &["vhost"], |item| {
        let vhost = vhost(item);
        if !seen.borrow_mut().insert(vhost.clone()) {
            item.fault("vhost", format!("a second permission in {vhost:?}, expected each virtual host once"));
        }
        let [configure, write, read] =
            ["configure", "write", "read"].map(|key| pattern(item, key, str::to_owned));
        Permission { vhost, user: user.to_owned(), configure, write, read }
    });
    section.names("permissions").then_some(permissions)
}

pub(super) fn read_topics(section: &Section, user: &str) -> Vec<TopicPermission> {
    let seen = RefCell::new(BTreeSet::new());
    section.items("topic_permissions", &["vhost", "exchange"], |item| {
        let (vhost, exchange) = (vhost(item), item.required("exchange", name));
        if !seen.borrow_mut().insert((vhost.clone(), exchange.clone())) {
            item.fault(
                "exchange",
                format!("a second topic permission for {exchange:?}, expected each exchange once"),
            );
        }
        let [write, read] =
            ["write", "read"].map(|key| pattern(item, key, |text| expand(text, user, &vhost)));
        TopicPermission { vhost, user: user.to_owned(), exchange, write, read }
    })
}

pub(in crate::config) fn read_limits(item: &Section, holder: &Holder) -> SetLimits {
    item.section("limits", |section| {
        let read = |limit: &Limit| {
            let value = match limit {
                Limit::Bytes | Limit::StoredBytes => section.optional(limit.name(), size(0..=1 << 60)),
                _ => section.optional(limit.name(), integer(limit.least()..=1_000_000_000)),
            };
            Some(((holder.clone(), *limit), value?))
        };
        holder.limits().iter().filter_map(read).collect()
    })
}
