//! Changes of a queue's arguments in place.

use super::{Argument, Limits, QueueSettings, Reservation, Setting};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The parts of [`QueueSettings`] that a change in place replaces.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "field for field the same as QueueSettings")]
pub struct QueueUpdate {
    pub limits: Limits,
    pub arguments: Vec<Argument>,
    pub earlier_arguments: Option<Arc<[Argument]>>,
    /// A queue can become reserved, and then stays so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reservation: Option<Reservation>,
}

impl QueueUpdate {
    /// The update that gives a queue these settings.
    #[must_use]
    pub fn to(settings: &QueueSettings) -> QueueUpdate {
        let QueueSettings { limits, arguments, earlier_arguments, reservation, .. } = settings.clone();
        QueueUpdate { limits, arguments, earlier_arguments, reservation }
    }

    /// The update that takes the arguments with these names from `wanted`, and removes those that it lacks.
    #[must_use]
    pub fn of_arguments(current: &QueueSettings, wanted: &QueueSettings, names: &[String]) -> QueueUpdate {
        let (mut limits, mut arguments, new) =
            (current.limits.clone(), current.arguments.clone(), &wanted.limits);
        for name in names {
            let argument = wanted.arguments.iter().find(|argument| argument.name == *name);
            let place =
                arguments.iter().position(|argument| argument.name == *name).unwrap_or(arguments.len());
            arguments.retain(|argument| argument.name != *name);
            arguments.splice(place..place, argument.cloned());
            if let Some(setting) = Setting::of_argument(name).filter(|it| !it.is_derived()) {
                setting.set(&mut limits, setting.get(new));
            }
        }
        // A changed argument keeps an earlier value that differs from its new one, so that it still counts as changed.
        let oldest = current.earlier_arguments.as_deref().unwrap_or(&current.arguments);
        let differs = |it: &&Argument| !names.contains(&it.name) || !have_same(&it.name, oldest, &arguments);
        let earlier = oldest.iter().filter(differs).chain(current.arguments.iter().filter(|it| !differs(it)));
        let earlier_arguments = Some(earlier.cloned().collect());
        QueueUpdate {
            limits,
            arguments,
            earlier_arguments,
            reservation: current.reservation.or(wanted.reservation),
        }
    }

    /// The settings with this update.
    #[must_use]
    pub fn applied_to(&self, settings: &QueueSettings) -> QueueSettings {
        let QueueUpdate { limits, arguments, earlier_arguments, reservation } = self.clone();
        QueueSettings { limits, arguments, earlier_arguments, reservation, ..settings.clone() }
    }
}

impl QueueSettings {
    /// Whether the argument was ever changed in place. Applications may still declare any of its earlier values.
    #[must_use]
    pub fn was_changed(&self, name: &str) -> bool {
        self.earlier_arguments.as_ref().is_some_and(|earlier| !have_same(name, earlier, &self.arguments))
    }
}

fn have_same(name: &str, left: &[Argument], right: &[Argument]) -> bool {
    match [left, right].map(|all| all.iter().find(|it| it.name == name)) {
        [Some(left), Some(right)] => left.value.means_same(&right.value),
        [left, right] => left == right,
    }
}
