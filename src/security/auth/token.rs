//! Login with a token instead of a password, and token scopes in RabbitMQ's format.
//!
//! A scope is `RIGHT:VHOST/NAME`, `RIGHT:VHOST/NAME/ROUTING-KEY` or `tag:TAG`. In the parts, `*` stands for
//! any string, and `%2F`, `%2A` and `%25` for a slash, a star and a percent sign.

use crate::needs::{Need, Right};
use crate::variables::scope_in_vhost;
use fairlead_kernel::Time;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// What a valid token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The user's name.
    pub user: String,
    /// The issuer. A name is unique within one issuer only.
    pub issuer: String,
    /// The configured audience that the token was accepted for.
    pub audience: String,
    /// When the token ends.
    pub expires: Time,
    /// What its holder may do. `None` if the token only proves the name of a user of the broker.
    pub scopes: Option<Vec<String>>,
}

impl Token {
    /// The tags that the scopes give, if there are scopes.
    #[must_use]
    pub fn tags(&self) -> Option<Vec<String>> {
        self.scopes.as_deref().map(tags_of_scopes)
    }
}

/// The tags that these scopes give.
#[must_use]
pub fn tags_of_scopes(scopes: &[String]) -> Vec<String> {
    scopes.iter().filter_map(|scope| scope.strip_prefix("tag:")).map(str::to_owned).collect()
}

/// Whether a text has the form of a scope.
#[must_use]
pub fn is_scope(text: &str) -> bool {
    text.split_once(':').is_some_and(|(right, parts)| {
        right == "tag"
            || Right::ALL.iter().any(|it| it.name() == right) && (2..=3).contains(&parts.split('/').count())
    })
}

/// A name as a part of a scope that matches only that name.
#[must_use]
pub fn literal(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

/// Knows the issuers of tokens, and their keys.
pub trait TokenVerifier: Send + Sync {
    /// Checks a token. This may block for one fetch of its issuer's keys. `None` if the secret is to be taken as a password.
    fn verify(&self, secret: &[u8], now: Time) -> Option<Result<Token, String>>;

    /// Whether any issuer is configured.
    fn has_issuers(&self) -> bool {
        true
    }

    /// Whether the token's issuer and audience are still accepted.
    fn trusts(&self, token: &Token) -> bool;

    /// Why some tokens cannot be checked at the moment.
    fn problems(&self) -> Vec<String>;
}

/// A permission that a token gives in a virtual host.
#[derive(Debug)]
pub(crate) struct Scope {
    right: Right,
    name: Wildcard,
    key: Wildcard,
}

impl Scope {
    /// Reads a scope. `None` if it is for another virtual host, or is no permission.
    pub(crate) fn in_host(text: &str, vhost: &str) -> Option<Scope> {
        let (right, parts) = text.split_once(':')?;
        let right = Right::ALL.into_iter().find(|known| known.name() == right)?;
        let mut parts = parts.split('/');
        let (host, name, key) = (parts.next()?, parts.next()?, parts.next().unwrap_or("*"));
        let is_here = parts.next().is_none() && Wildcard::new(host).matches(vhost);
        let [name, key] = scope_in_vhost([name, key], vhost).filter(|_| is_here)?;
        Some(Scope { right, name: Wildcard::new(&name), key: Wildcard::new(&key) })
    }

    pub(crate) fn has_any_key(&self) -> bool {
        self.key.0 == ["", ""]
    }

    pub(crate) fn allows(&self, need: &Need<'_>) -> bool {
        self.right == need.right
            && self.name.matches(need.name)
            && need.key.is_none_or(|key| self.key.matches(key))
    }
}

/// The names that the scopes allow in a virtual host, as regular expressions for configure, write and read. `None` if no
/// scope is for this virtual host.
#[must_use]
pub fn patterns_of_scopes(scopes: &[String], vhost: &str) -> Option<[String; 3]> {
    let scopes: Vec<Scope> = scopes.iter().filter_map(|scope| Scope::in_host(scope, vhost)).collect();
    let pattern = |right| {
        let names = scopes.iter().filter(|scope| scope.right == right).map(|scope| scope.name.to_pattern());
        names.collect::<Vec<_>>().join("|")
    };
    (!scopes.is_empty()).then(|| Right::ALL.map(pattern))
}

/// The texts between the stars of a pattern.
#[derive(Debug)]
struct Wildcard(Vec<String>);

impl Wildcard {
    fn new(text: &str) -> Wildcard {
        Wildcard(
            text.split('*').map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned()).collect(),
        )
    }

    fn to_pattern(&self) -> String {
        let escape = |it: char| r"\.+*?()|[]{}^$".contains(it).then_some('\\').into_iter().chain([it]);
        let parts: Vec<String> = self.0.iter().map(|part| part.chars().flat_map(escape).collect()).collect();
        format!("^{}$", parts.join(".*"))
    }

    fn matches(&self, name: &str) -> bool {
        let [first, middle @ .., last] = &self.0[..] else { return self.0 == [name] };
        let between = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
        between.is_some_and(|between| {
            middle.iter().try_fold(between, |rest, part| Some(rest.split_once(part)?.1)).is_some()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_is_any_text_and_all_else_is_itself() {
        for (pattern, name, expected) in [
            ("*", "", true),
            ("a", "a", true),
            ("a", "ab", false),
            ("a.b", "axb", false),
            ("a*a", "a", false),
            ("a*a", "aa", true),
            ("*b*c*", "abxcd", true),
            ("*b*c*", "acxbd", false),
            ("%2F", "/", true),
            ("%2A", "x", false),
            ("%2A", "*", true),
        ] {
            assert_eq!(Wildcard::new(pattern).matches(name), expected, "{pattern} {name}");
        }
    }
}
