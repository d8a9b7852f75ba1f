//! The permissions of one user in one virtual host. [`Rights::allows`] makes the decision for every protocol.

use crate::backend::Account;
use crate::needs::{Need, Right};
use crate::token::Scope;
use fairlead_kernel::pattern::Pattern;
use std::sync::Arc;

/// The most bytes of a compiled pattern.
const PATTERN_SIZE: usize = 256 * 1024;

/// The permissions of a user in a virtual host.
#[derive(Debug)]
pub struct Rights(Source);

#[derive(Debug)]
enum Source {
    Patterns {
        names: [Names; 3],
        topics: Vec<Topic>,
    },
    Scopes(Vec<Scope>),
    /// A backend answers each question about this virtual host.
    Asked(Arc<dyn Account>, Arc<str>),
}

/// The keys that a user may publish and bind with at one topic exchange.
#[derive(Debug)]
pub struct Topic {
    exchange: String,
    write: Names,
    read: Names,
}

impl Topic {
    /// Compiles the patterns for writing and reading, whose variables are filled in.
    #[must_use]
    pub fn new(exchange: &str, patterns: [&str; 2]) -> Topic {
        let [write, read] = patterns.map(Names::new);
        Topic { exchange: exchange.to_owned(), write, read }
    }
}

/// The names that a pattern is found in.
#[derive(Debug)]
enum Names {
    All,
    None,
    Some(Pattern),
}

impl Names {
    fn new(pattern: &str) -> Names {
        match pattern {
            ".*" => Names::All,
            "" => Names::None,
            _ => Pattern::new(pattern, PATTERN_SIZE, false).map_or(Names::None, Names::Some),
        }
    }

    /// A pattern that needs too many steps allows nothing.
    fn has(&self, name: &str) -> bool {
        match self {
            Names::All => true,
            Names::None => false,
            Names::Some(pattern) => pattern.is_found_in(name) == Ok(true),
        }
    }
}

impl Rights {
    /// The patterns that allow everything.
    pub const EVERYTHING: [&str; 3] = [".*"; 3];

    /// The rights by the patterns for configure, write and read. An empty pattern allows nothing.
    #[must_use]
    pub fn of_patterns(patterns: [&str; 3], topics: Vec<Topic>) -> Rights {
        Rights(Source::Patterns { names: patterns.map(Names::new), topics })
    }

    /// The rights by a token's scopes. `None` if no scope is for this virtual host.
    #[must_use]
    pub fn of_scopes(scopes: &[String], vhost: &str) -> Option<Rights> {
        let scopes: Vec<Scope> = scopes.iter().filter_map(|scope| Scope::in_host(scope, vhost)).collect();
        (!scopes.is_empty()).then_some(Rights(Source::Scopes(scopes)))
    }

    /// The rights that a backend is asked for. `None` if the user may not use the virtual host.
    #[must_use]
    pub fn of_account(account: &Arc<dyn Account>, vhost: &Arc<str>) -> Option<Rights> {
        account.allows(vhost, None).then(|| Rights(Source::Asked(Arc::clone(account), Arc::clone(vhost))))
    }

    /// Whether a new question costs a request to a backend.
    #[must_use]
    pub fn are_asked(&self) -> bool {
        matches!(self.0, Source::Asked(..))
    }

    /// Whether a refusal of these permissions may only mean that a backend has given no answer.
    #[must_use]
    pub fn are_undecided<'a>(&self, mut needs: impl Iterator<Item = Need<'a>>) -> bool {
        let Source::Asked(account, vhost) = &self.0 else { return false };
        needs.all(|need| account.answer(vhost, Some(&need)) != Some(false))
    }

    /// Whether these rights come from a login whose open connections are not checked again.
    #[must_use]
    pub fn last_for(&self, account: &Arc<dyn Account>) -> bool {
        matches!(&self.0, Source::Asked(own, _) if Arc::ptr_eq(own, account) && !own.is_rechecked())
    }

    /// Whether it is plain that nothing is refused, so that nobody has to ask.
    #[must_use]
    #[inline]
    pub fn allow_everything(&self) -> bool {
        matches!(&self.0, Source::Patterns { names: [Names::All, Names::All, Names::All], topics } if topics.is_empty())
    }

    /// Whether the user has this permission to write, whatever the key is.
    #[must_use]
    pub fn allow_any_key(&self, need: &Need<'_>) -> bool {
        match &self.0 {
            Source::Scopes(scopes) => scopes.iter().any(|scope| scope.allows(need) && scope.has_any_key()),
            Source::Asked(..) => false,
            Source::Patterns { topics, .. } => {
                let topic = topics.iter().find(|topic| topic.exchange == need.name);
                self.allows(need) && topic.is_none_or(|topic| matches!(topic.write, Names::All))
            }
        }
    }

    /// Whether nothing restricts the topics of a user who has this permission to read.
    #[must_use]
    pub fn read_any_topic(&self, need: &Need<'_>) -> bool {
        match &self.0 {
            Source::Patterns { topics, .. } => topics.iter().all(|topic| matches!(topic.read, Names::All)),
            Source::Scopes(_) | Source::Asked(..) => self.allow_any_key(need),
        }
    }

    /// Whether the user has this permission. An exchange without topic permissions takes every key.
    #[must_use]
    pub fn allows(&self, need: &Need<'_>) -> bool {
        match &self.0 {
            Source::Scopes(scopes) => scopes.iter().any(|scope| scope.allows(need)),
            Source::Asked(account, vhost) => account.allows(vhost, Some(need)),
            Source::Patterns { names: [configure, write, read], topics } => {
                let topic = need.key.zip(topics.iter().find(|topic| topic.exchange == need.name));
                match need.right {
                    Right::Configure => configure.has(need.name),
                    Right::Write => {
                        write.has(need.name) && topic.is_none_or(|(key, topic)| topic.write.has(key))
                    }
                    Right::Read => {
                        read.has(need.name) && topic.is_none_or(|(key, topic)| topic.read.has(key))
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Right::{Configure, Read, Write};

    #[test]
    fn patterns_and_scopes_decide_alike() {
        let topic = Topic::new("events", ["^ann\\.", "^public\\."]);
        let patterns = Rights::of_patterns(["", "^(amq\\.default|events)$", "^(ann-|events$)"], vec![topic]);
        let scopes = "write:%2F/amq.default write:*/events/ann.* read:*/ann-* read:*/events/public.* configure:x/* tag:x";
        let scopes =
            Rights::of_scopes(&scopes.split(' ').map(str::to_owned).collect::<Vec<_>>(), "/").unwrap();
        for (need, expected) in [
            (Configure.queue("ann-1"), false),
            (Configure.queue(""), false),
            (Read.queue("ann-1"), true),
            (Read.queue("joann-1"), false),
            (Read.queue("x\nann-1"), false),
            (Write.queue("ann-1"), false),
            (Write.exchange(""), true),
            (Write.topic("", "any"), true),
            (Write.topic("events", "ann.x"), true),
            (Write.topic("events", "bob.x"), false),
            (Write.topic("events\n", "ann.x"), false),
            (Read.topic("events", "public.#"), true),
            (Read.topic("events", "#"), false),
        ] {
            assert_eq!([patterns.allows(&need), scopes.allows(&need)], [expected; 2], "{need}");
        }
    }

    #[test]
    fn a_pattern_that_explodes_allows_nothing() {
        let rights = Rights::of_patterns(["^(?=a)(?:(a|aa)+)+(?!!)$"; 3], Vec::new());
        assert!(!rights.allows(&Read.queue(&format!("{}!", "a".repeat(254)))));
    }
}
