//! How Fairlead treats each RabbitMQ setting: it works, is accepted without an effect, or is refused.
//!
//! The table decides which policy keys are accepted and which warnings are given, and it generates
//! docs/reference/rabbitmq-settings.md.

mod table;

use fairlead_kernel::settings::{QueueSettings, SETTINGS, Setting};
use std::fmt;
use table::{Row, TABLE};

/// Where a setting is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// An argument of a queue.
    QueueArgument,
    /// The type of an exchange.
    ExchangeType,
    /// An argument of an exchange.
    ExchangeArgument,
    /// An argument of a binding.
    BindingArgument,
    /// An argument of a consumer.
    ConsumerArgument,
    /// A key in the definition of a policy.
    PolicyKey,
    /// A tag of a user.
    UserTag,
    /// A field of a virtual host.
    VhostField,
    /// A top-level field of a definitions file.
    DefinitionsSection,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Place::QueueArgument => "queue argument",
            Place::ExchangeType => "exchange type",
            Place::ExchangeArgument => "exchange argument",
            Place::BindingArgument => "binding argument",
            Place::ConsumerArgument => "consumer argument",
            Place::PolicyKey => "policy key",
            Place::UserTag => "user tag",
            Place::VhostField => "virtual host field",
            Place::DefinitionsSection => "definitions section",
        })
    }
}

/// What Fairlead does with a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// It has its effect.
    Works,
    /// It is accepted, and ignoring it changes nothing that an application relies on.
    Harmless,
    /// It is stored and has no effect yet. The broker warns about it.
    Planned,
    /// It is refused by name.
    Refused,
}

/// The warning for a queue whose declaration RabbitMQ accepts too, but with another meaning.
#[must_use]
pub fn different_meaning(settings: &QueueSettings) -> Option<&'static str> {
    let deduplication = settings.declared_limits().deduplication?;
    (deduplication.has_cache() && deduplication.retention().is_some()).then_some(
        "with x-cache-size or x-cache-ttl, a repeated id is dropped even after its message was consumed, as in LavinMQ. \
         RabbitMQ's plugin ignores these arguments on a queue; remove them to get its behaviour",
    )
}

/// The longest name that a warning repeats or compares, in characters.
const MAX_NAME: usize = 64;

impl Place {
    /// The row for one of the kernel's settings, if it can be given here.
    fn row_of(self, setting: &Setting) -> Option<Row> {
        let name = match self {
            Place::QueueArgument => setting.name,
            Place::PolicyKey => setting.policy_key()?,
            _ => return None,
        };
        Some((
            if setting.roles.is_empty() { Treatment::Harmless } else { Treatment::Works },
            name,
            setting.summary,
        ))
    }

    fn rows(self) -> impl Iterator<Item = (&'static str, Treatment, &'static str)> {
        let others = TABLE.iter().filter(move |(place, _)| *place == self).flat_map(|(_, rows)| *rows);
        let rows = SETTINGS.iter().filter_map(move |setting| self.row_of(setting)).chain(others.copied());
        rows.flat_map(|(treatment, names, note)| names.split(' ').map(move |name| (name, treatment, note)))
    }

    /// The names that get this treatment here.
    pub fn names(self, wanted: Treatment) -> impl Iterator<Item = &'static str> {
        self.rows().filter(move |(_, treatment, _)| *treatment == wanted).map(|(name, ..)| name)
    }

    /// What Fairlead does with the setting. `None` if RabbitMQ does not know it either.
    #[must_use]
    pub fn treatment(self, name: &str) -> Option<Treatment> {
        self.rows().find(|(known, ..)| *known == name).map(|(_, treatment, _)| treatment)
    }

    /// Whether the setting is accepted although it has no effect.
    #[must_use]
    pub fn is_inert(self, name: &str) -> bool {
        matches!(self.treatment(name), Some(Treatment::Harmless | Treatment::Planned))
    }

    /// The known name that an unknown one is probably a misspelling of.
    #[must_use]
    pub fn nearest(self, name: &str) -> Option<&'static str> {
        let name: String = name.chars().take(MAX_NAME).flat_map(char::to_lowercase).collect();
        let distances = self.rows().map(|(known, ..)| (strsim::osa_distance(known, &name), known));
        distances
            .min()
            .filter(|(distance, known)| *distance <= (known.len() / 4).max(1))
            .map(|(_, known)| known)
    }

    /// The warning for an accepted setting that has no effect, if the user should know about it.
    #[must_use]
    pub fn warning(self, name: &str) -> Option<String> {
        let shown: String = name.chars().take(MAX_NAME).collect();
        match self.rows().find(|(known, ..)| *known == name) {
            Some((_, Treatment::Works | Treatment::Harmless, _)) => None,
            Some((_, Treatment::Planned | Treatment::Refused, note)) => {
                Some(format!("the {self} {shown:?} has no effect. {note}"))
            }
            None => match self.nearest(name) {
                Some(known) => Some(format!(
                    "the {self} {shown:?} is unknown and has no effect; did you mean {known:?}?"
                )),
                // Applications use arguments without the prefix as labels, and Qpid has its own.
                None if self.is_argument() && (!name.starts_with("x-") || name.starts_with("x-qpid")) => None,
                None => Some(format!("the {self} {shown:?} is unknown and has no effect")),
            },
        }
    }

    fn is_argument(self) -> bool {
        matches!(
            self,
            Place::QueueArgument | Place::ExchangeArgument | Place::BindingArgument | Place::ConsumerArgument
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTRODUCTION: &str = "# RabbitMQ's settings

<!-- Generated from src/core/kernel/settings/table.rs and src/core/arguments/compatibility/table.rs
by `FAIRLEAD_SNAPSHOTS=write cargo test -p fairlead-arguments`. -->

This page lists what Fairlead does with each setting that RabbitMQ 3.13 or 4.2 knows. An asterisk marks a queue argument
that is not built into RabbitMQ.

| Treatment | Meaning |
|---|---|
| Works | The setting has its effect. |
| Harmless | It is accepted, and ignoring it changes nothing that an application relies on. |
| Planned | It is stored and has no effect yet. The broker logs a warning. |
| Refused | The request fails with an error that names the setting. An import lists a refused policy key in `left_out`. |

An unknown `x-` argument or user tag is accepted, and logged with the nearest known name. An unknown policy key is refused.
";

    fn reference_page() -> String {
        let mut page = INTRODUCTION.to_owned();
        for (place, rows) in TABLE {
            let title = place.to_string();
            let (first, rest) = title.split_at(1);
            page += &format!("\n## {}{rest}s\n\n", first.to_uppercase());
            page += "| Name | Treatment | Note |\n|---|---|---|\n";
            let own = SETTINGS.iter().filter_map(|it| Some((it, place.row_of(it)?)));
            let (like_arguments, others): (Vec<_>, Vec<_>) = own.partition(|(_, (treatment, ..))| {
                (*place, *treatment) == (Place::PolicyKey, Treatment::Works)
            });
            if !like_arguments.is_empty() {
                let names: Vec<_> = like_arguments.iter().map(|(_, (_, name, _))| *name).collect();
                page +=
                    &format!("| `{}` | Works | Like the queue argument with `x-`. |\n", names.join("`, `"));
            }
            for (setting, (treatment, name, note)) in others {
                let mark = if setting.is_in_rabbitmq { "" } else { "*" };
                page += &format!("| `{name}`{mark} | {treatment:?} | {note} |\n");
            }
            for (treatment, names, note) in *rows {
                page += &format!("| `{}` | {treatment:?} | {note} |\n", names.replace(' ', "`, `"));
            }
        }
        page
    }

    #[test]
    fn the_reference_page_is_generated_from_the_table() {
        crate::tests::check_generated("docs/reference/rabbitmq-settings.md", &reference_page());
    }

    #[test]
    fn no_name_has_two_rows() {
        for (place, _) in TABLE {
            let mut names = std::collections::BTreeSet::new();
            place.rows().for_each(|(name, ..)| assert!(names.insert(name), "{name}"));
        }
    }

    #[test]
    fn misspellings_are_named_with_the_nearest_known_name() {
        for (place, given, known) in [
            (Place::QueueArgument, "x-max-lenght", "x-max-length"),
            (Place::QueueArgument, "max-length", "x-max-length"),
            (Place::QueueArgument, "x-message_ttl", "x-message-ttl"),
            (Place::UserTag, "adminstrator", "administrator"),
        ] {
            assert!(place.warning(given).unwrap().ends_with(&format!("did you mean {known:?}?")), "{given}");
        }
        assert!(Place::QueueArgument.warning("x-colour").unwrap().ends_with("is unknown and has no effect"));
        assert!(Place::PolicyKey.warning("ha-mode").unwrap().contains("cluster.replicate"));
        for quiet in ["x-max-length", "x-queue-mode", "team", "x-qpid-priorities"] {
            assert_eq!(Place::QueueArgument.warning(quiet), None);
        }
    }
}
