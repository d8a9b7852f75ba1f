//! Validates administrative commands. Every stored field has a size limit.

use crate::administration::fault::{Fault, Thing};
use crate::model::encode_compact;
use fairlead_kernel::settings::Limits;
use fairlead_kernel::topology::{Policy, PolicyDefinition, check_pattern};

/// Most bytes of a name, as in AMQP.
const NAME_MOST: usize = 255;
/// Most bytes of a pattern.
const PATTERN_MOST: usize = 16 << 10;
/// Most bytes of a description.
const DESCRIPTION_MOST: usize = 4096;
/// Most bytes of a password.
const PASSWORD_MOST: usize = 4096;
/// Most tags of a user or a virtual host.
const TAGS_MOST: usize = 32;
/// Most bytes of the keys of a policy.
const MAX_POLICY_BYTES: usize = 64 << 10;

/// Most virtual hosts of a broker.
pub(super) const HOSTS_MOST: usize = 10_000;
/// Most users that administrators make.
pub(super) const USERS_MOST: usize = 100_000;
/// Most permissions of all users.
pub(super) const PERMISSIONS_MOST: usize = 500_000;
/// Most policies that administrators make, in all virtual hosts. Each declaration of a queue looks through
/// its virtual host's policies.
pub(super) const POLICIES_MOST: usize = 2000;

/// The kind and the name of what a command is about. Each fault tells both.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a>(pub(super) Thing, pub(super) &'a str);

impl Subject<'_> {
    /// The fault that it does not exist.
    pub(super) fn not_found(self) -> Fault {
        Fault::NotFound { what: self.0, name: self.1.to_owned() }
    }

    /// The fault that it belongs to a configuration file.
    pub(super) fn belongs_to_configuration(self) -> Fault {
        Fault::OfConfiguration { what: self.0, name: self.1.to_owned() }
    }

    /// The fault that there are as many as there may be.
    pub(super) fn too_many(self, limit: usize) -> Fault {
        Fault::TooMany { what: self.0, name: self.1.to_owned(), limit: limit as u64 }
    }

    /// The fault that one part of the command is wrong.
    pub(super) fn invalid(self, field: &'static str, value: String, expected: String) -> Fault {
        let Subject(what, name) = self;
        // A name that is too long is cut.
        let name = name.chars().take(NAME_MOST).collect();
        Fault::Invalid { what, name, field, value, expected }
    }

    pub(super) fn check_length(self, field: &'static str, length: usize, most: usize) -> Result<(), Fault> {
        if length <= most {
            return Ok(());
        }
        Err(self.invalid(field, format!("{length} bytes long"), format!("at most {most}")))
    }

    /// Check the subject's own name, which has 1 to 255 bytes.
    pub(super) fn check_name(self) -> Result<(), Fault> {
        if self.1.is_empty() {
            return Err(self.invalid("name", "empty".to_owned(), format!("1 to {NAME_MOST} bytes")));
        }
        self.check_length("name", self.1.len(), NAME_MOST)
    }

    /// Check another name, or a key, which may be empty.
    pub(super) fn check_other_name(self, field: &'static str, name: &str) -> Result<(), Fault> {
        self.check_length(field, name.len(), NAME_MOST)
    }

    pub(super) fn check_tags(self, tags: &[String]) -> Result<(), Fault> {
        if tags.len() > TAGS_MOST {
            return Err(self.invalid("tags", format!("{} tags", tags.len()), format!("at most {TAGS_MOST}")));
        }
        tags.iter().try_for_each(|tag| self.check_other_name("a tag", tag))
    }

    pub(super) fn check_description(self, description: &str) -> Result<(), Fault> {
        self.check_length("description", description.len(), DESCRIPTION_MOST)
    }

    pub(super) fn check_password(self, password: &[u8]) -> Result<(), Fault> {
        if password.is_empty() {
            return Err(self.invalid("password", "empty".to_owned(), "at least 1 byte".to_owned()));
        }
        self.check_length("password", password.len(), PASSWORD_MOST)
    }

    /// Check a regular expression, which may be empty.
    pub(super) fn check_pattern(self, field: &'static str, pattern: &str) -> Result<(), Fault> {
        self.check_length(field, pattern.len(), PATTERN_MOST)?;
        check_pattern(pattern).map_err(|reason| self.no_pattern(field, pattern, &reason))
    }

    fn no_pattern(self, field: &'static str, pattern: &str, reason: &str) -> Fault {
        self.invalid(field, format!("{pattern:?}"), format!("a regular expression: {reason}"))
    }

    /// Check a policy, and compile its pattern.
    pub(super) fn compile_policy(self, policy: &PolicyDefinition) -> Result<Policy, Fault> {
        let PolicyDefinition { name: _, pattern, applies_to: _, priority: _, limits, alternate, other_keys } =
            policy;
        let Limits { dead_letter_exchange, dead_letter_key, .. } = limits;
        self.check_length("the declaration", encode_compact(other_keys).len(), MAX_POLICY_BYTES)?;
        self.check_name()?;
        self.check_length("pattern", pattern.len(), PATTERN_MOST)?;
        self.check_other_name("alternate-exchange", alternate.as_deref().unwrap_or_default())?;
        self.check_other_name("dead-letter-exchange", dead_letter_exchange.as_deref().unwrap_or_default())?;
        self.check_other_name("dead-letter-routing-key", dead_letter_key.as_deref().unwrap_or_default())?;
        Policy::new(policy.clone()).map_err(|bad| self.no_pattern("pattern", &bad.pattern, &bad.reason))
    }
}
