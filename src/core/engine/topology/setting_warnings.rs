//! Warnings about arguments, policy keys and tags that are accepted and have no effect.

use crate::runtime::LogLimit;
use fairlead_arguments::compatibility::{Place, different_meaning};
use fairlead_kernel::Time;
use fairlead_kernel::settings::{QueueSettings, Setting};

/// The most names that are checked per object. Finding the nearest known name takes some microseconds.
pub(crate) const MAX_NAMES: usize = 32;

/// Logs the warnings, at a limited rate.
#[derive(Debug, Default)]
pub(crate) struct SettingWarnings {
    limit: LogLimit,
}

impl SettingWarnings {
    pub(crate) fn log(&self, (vhost, name): (&str, &str), text: &str, now: Time) {
        if let Some(withheld) = self.limit.pass(now) {
            tracing::warn!(vhost, name, withheld, "{text}");
        }
    }

    /// Warns about the settings of the object with this virtual host and name.
    pub(crate) fn check<'n>(
        &self,
        object: (&str, &str),
        place: Place,
        names: impl Iterator<Item = &'n String>,
        now: Time,
    ) {
        names
            .take(MAX_NAMES)
            .filter_map(|name| place.warning(name))
            .for_each(|text| self.log(object, &text, now));
    }

    /// Warns about the arguments of a new queue. AMQP 0-10 has its own names for most of them.
    pub(crate) fn of_queue(
        &self,
        object: (&str, &str),
        settings: &QueueSettings,
        has_own_names: bool,
        now: Time,
    ) {
        if let Some(text) = different_meaning(settings) {
            self.log(object, text, now);
        }
        let names = || settings.arguments.iter().map(|argument| &argument.name);
        if !has_own_names {
            return self.check(object, Place::QueueArgument, names(), now);
        }
        self.check(object, Place::QueueArgument, names().filter(|name| name.starts_with("x-")), now);
        let known = names().take(MAX_NAMES).filter_map(|name| Setting::of_argument(name));
        for argument in known.filter(|it| !it.is_derived() && it.name_0_10 != Some(it.name)) {
            self.log(
                object,
                &format!(
                    "the queue argument {:?} has no effect in the protocol of this client",
                    argument.name
                ),
                now,
            );
        }
    }
}
