//! The variables `{username}`, `{vhost}` and `{client_id}` in permission patterns and scopes.
//!
//! A value is always text. In the pattern for a routing key, it is also exactly one level of the topic, so that no name
//! reaches into the topics of another.

use crate::token;
use percent_encoding::percent_decode_str;

const USER: &str = "{username}";
const VHOST: &str = "{vhost}";
const CLIENT_ID: &str = "{client_id}";

/// The values for one connection.
#[derive(Clone, Copy, Debug)]
pub struct Variables<'a> {
    /// The user's name.
    pub user: &'a str,
    /// The virtual host's name.
    pub vhost: &'a str,
    /// The client's id, if its protocol has one.
    pub client_id: Option<&'a str>,
}

impl Variables<'_> {
    /// Fills in a pattern for the names of queues and exchanges. Only a client with an id has variables there.
    #[must_use]
    pub fn in_names(&self, pattern: &str) -> String {
        match self.client_id {
            // The name of a shared subscription's queue contains its filter, so a wildcard would count there too.
            Some(id) => fill(
                pattern,
                [(USER, Some(self.user)), (VHOST, Some(self.vhost)), (CLIENT_ID, level(id).map(|_| id))],
            ),
            None => fill(pattern, [(CLIENT_ID, None)]),
        }
    }

    /// Fills in a pattern for routing keys and binding keys.
    #[must_use]
    pub fn in_keys(&self, pattern: &str) -> String {
        let vhost = if self.client_id.is_some() { level(self.vhost) } else { level_of_vhost(self.vhost) };
        let (user, id) = (level(self.user), self.client_id.and_then(level));
        fill(pattern, [(USER, user.as_deref()), (VHOST, vhost.as_deref()), (CLIENT_ID, id.as_deref())])
    }
}

/// Replaces `{username}` and `{vhost}` with any text, so that a pattern's syntax can be checked.
#[must_use]
pub fn expand(pattern: &str, user: &str, vhost: &str) -> String {
    fill(pattern, [(USER, Some(user)), (VHOST, Some(vhost))])
}

/// Fills `{username}` into a scope. `None` if the scope then allows nothing.
#[must_use]
pub fn scope_of_user(scope: &str, user: &str) -> Option<String> {
    if scope.starts_with("tag:") {
        return Some(scope.to_owned());
    }
    let parts = scope.split('/').enumerate().map(|(index, part)| match index {
        2 => in_scope(part, USER, level(user).as_deref()),
        _ => in_scope(part, USER, is_delimited(part, user).then_some(user)),
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join("/"))
}

/// Whether a character that the name lacks separates each `{username}` from the stars beside it. Otherwise the pattern
/// of one user could match the names of another.
fn is_delimited(pattern: &str, user: &str) -> bool {
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy();
    let separates = |sign: Option<char>| sign.is_some_and(|sign| !user.contains(sign));
    pattern.match_indices(USER).all(|(at, _)| {
        let (before, after) = (pattern[..at].rsplit_once('*'), pattern[at + USER.len()..].split_once('*'));
        before.is_none_or(|(_, text)| separates(decoded(text).chars().next_back()))
            && after.is_none_or(|(text, _)| separates(decoded(text).chars().next()))
    })
}

/// Fills `{vhost}` into the name and the key of a scope. `None` if the scope then allows nothing.
pub(crate) fn scope_in_vhost([name, key]: [&str; 2], vhost: &str) -> Option<[String; 2]> {
    Some([in_scope(name, VHOST, Some(vhost))?, in_scope(key, VHOST, level_of_vhost(vhost).as_deref())?])
}

fn in_scope(part: &str, variable: &str, value: Option<&str>) -> Option<String> {
    Some(if part.contains(variable) {
        part.replace(variable, &token::literal(value?))
    } else {
        part.to_owned()
    })
}

/// A name as one word of a routing key, in the form that MQTT gives a level of a topic. `None` if it cannot be one.
#[must_use]
pub fn level(name: &str) -> Option<String> {
    (!name.contains(['/', '+', '#'])).then(|| name.replace('.', "/").replace('*', "+"))
}

/// Keys never leave their virtual host, so the usual name `/` cannot be mistaken for that of another.
fn level_of_vhost(name: &str) -> Option<String> {
    level(name).or_else(|| (!name.contains(['.', '*', '#'])).then(|| name.to_owned()))
}

/// A pattern that has a variable without a value matches nothing.
fn fill<const N: usize>(pattern: &str, values: [(&str, Option<&str>); N]) -> String {
    let mut filled = pattern.to_owned();
    for (variable, value) in values.into_iter().filter(|(variable, _)| pattern.contains(variable)) {
        let Some(value) = value else { return String::new() };
        filled = filled.replace(variable, &literal(value));
    }
    filled
}

/// A pattern for exactly this text. Signs are written by their numbers, so that a name is never read as a pattern or as
/// another variable.
fn literal(text: &str) -> String {
    let characters: String = text
        .chars()
        .map(|it| match it.is_ascii_alphanumeric() {
            true => it.to_string(),
            false => format!("\\x{{{:x}}}", u32::from(it)),
        })
        .collect();
    format!("(?:{characters})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::needs::Right;
    use crate::rights::{Rights, Topic};

    /// Whether a user may bind with a key: by a pattern over AMQP, by the same over MQTT, and by a scope.
    fn may_bind(user: &str, key: &str) -> [bool; 3] {
        let by_pattern = |client_id| {
            let pattern = Variables { user, vhost: "/", client_id }.in_keys(r"^home\.{username}\.");
            Rights::of_patterns(Rights::EVERYTHING, vec![Topic::new("x", ["", &pattern])])
        };
        let scopes = Vec::from_iter(scope_of_user("read:*/x/home.{username}.*", user));
        [Some(by_pattern(None)), Some(by_pattern(Some("id"))), Rights::of_scopes(&scopes, "/")]
            .map(|rights| rights.is_some_and(|it| it.allows(&Right::Read.topic("x", key))))
    }

    #[test]
    fn a_user_name_is_one_level_in_every_protocol_and_backend() {
        for (user, key, expected) in [
            ("ann", "home.ann.lee.#", true),
            ("ann.lee", "home.ann.lee.#", false),
            ("ann.lee", "home.ann/lee.#", true),
            ("ann/lee", "home.ann/lee.#", false),
            ("ann/lee", "home.ann.lee.#", false),
            ("*", "home.*.#", false),
            ("*", "home.+.#", true),
            ("+", "home.*.#", false),
            ("+", "home.+.#", false),
            ("#", "home.#.door", false),
        ] {
            assert_eq!(may_bind(user, key), [expected; 3], "{user} {key}");
        }
    }

    #[test]
    fn a_scope_grants_nothing_to_a_name_that_contains_its_separator() {
        for (scope, user, is_granted) in [
            ("read:*/{username}.*", "ann", true),
            ("read:*/{username}.*", "ann.lee", false),
            ("read:*/{username}%2E*", "ann.lee", false),
            ("read:*/{username}:*", "ann.lee", true),
            ("read:*/{username}.jobs", "ann.lee", true),
            ("read:*/*-{username}", "ann-lee", false),
            ("read:{username}-*/*", "ann-lee", false),
            ("read:*/{username}*", "ann", false),
        ] {
            assert_eq!(scope_of_user(scope, user).is_some(), is_granted, "{scope} {user}");
        }
    }

    #[test]
    fn a_name_is_text() {
        for user in ["a|b", "{vhost}", "b)|(b", "\\w", "é \n", "[a-z]", "%2A"] {
            assert_eq!(may_bind(user, &format!("home.{user}.x")), [true; 3], "{user}");
            assert_eq!(may_bind(user, "home.b.x"), [false; 3], "{user}");
        }
    }

    #[test]
    fn a_virtual_host_is_one_level_too() {
        let filled = |vhost, client_id| Variables { user: "ann", vhost, client_id }.in_keys("{vhost}");
        assert_eq!([filled("a.b", None), filled("a.b", Some("id"))], [literal("a/b"), literal("a/b")]);
        assert_eq!([filled("/", None), filled("/", Some("id"))], [literal("/"), String::new()]);
        assert_eq!([filled("#", None), filled("/a.b", None)], ["", ""]);
    }
}
