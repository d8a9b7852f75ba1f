//! A row of the table of settings, and the operations that work in the same way for every row.

use super::field::Field;
use super::values::{InvalidValue, Parsed, ValueSource, Values};
use super::{Limits, QueueKind, QueueSettings, Role, SETTINGS};
use crate::value::Value;

/// A setting of a queue.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The name of the queue argument. The policy key is this name without `x-`.
    pub name: &'static str,
    /// The name in AMQP 0-10 and QMF, if that protocol checks the argument.
    pub name_0_10: Option<&'static str>,
    /// The valid values.
    pub values: Values,
    /// The description in the reference.
    pub summary: &'static str,
    /// Whether RabbitMQ has the setting without a plugin, so that errors must have its wording.
    pub is_in_rabbitmq: bool,
    /// Whether an operator policy may set it.
    pub is_for_operators: bool,
    /// The roles in which the setting has an effect. Queues of other roles ignore the policy key.
    pub roles: &'static [Role],
    /// The queue types that refuse the argument.
    pub(super) refused_by: &'static [QueueKind],
    pub(super) storage: Storage,
    pub(super) merge: Merge,
    pub(super) redeclaration: Redeclaration,
}

/// Where the value of a setting is kept.
#[derive(Clone, Copy, Debug)]
pub(super) enum Storage {
    /// In a part of the queue's settings that never changes. Such a setting has no policy key.
    Fixed(fn(&mut QueueSettings, Parsed)),
    /// In a field of [`Limits`] that is serialised.
    Stored(Field),
    /// Only as the argument or policy key, from which the field is derived. This needs no new encoding.
    Derived(Field),
}

/// Which value applies if several of the declaration, the policy and the operator policy have one.
#[derive(Clone, Copy, Debug)]
pub(super) enum Merge {
    First,
    Lowest,
    /// The lowest, but 0 means that there is no limit.
    LowestAboveZero,
}

/// What a declaration of an existing queue must say about a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Redeclaration {
    /// It must repeat the queue's value.
    Same,
    /// It may omit the argument, but a client that asks for a protection must get it.
    SameIfGiven,
    /// It may also give the default, which is weaker.
    SameUnlessDefault,
    /// It may give any value, which changes nothing.
    Ignored,
}

impl Setting {
    /// The setting with this argument name.
    #[must_use]
    pub fn of_argument(name: &str) -> Option<&'static Setting> {
        SETTINGS.iter().find(|setting| setting.name == name)
    }

    /// The setting with this policy key.
    #[must_use]
    pub fn of_policy_key(key: &str) -> Option<&'static Setting> {
        SETTINGS.iter().find(|setting| setting.policy_key() == Some(key))
    }

    /// The policy key. `None` if the setting cannot change during the life of a queue.
    #[must_use]
    pub fn policy_key(&self) -> Option<&'static str> {
        self.field().and(self.name.strip_prefix("x-"))
    }

    /// Whether a queue with this role takes the setting from a policy.
    #[must_use]
    pub fn applies_to(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Whether a queue of this type checks the value. Only streams check the arguments that are meant for them alone.
    #[must_use]
    pub fn is_checked_in(&self, kind: QueueKind) -> bool {
        kind == QueueKind::Stream || self.roles != [Role::Stream]
    }

    /// Whether the stored argument or key itself has the effect, whichever protocol has stored it.
    #[must_use]
    pub fn is_derived(&self) -> bool {
        matches!(self.storage, Storage::Derived(_))
    }

    /// Checks the value of an argument, and sets the serialised field that holds it, if there is one.
    ///
    /// # Errors
    /// The value is invalid.
    pub fn store(&self, value: &Value, queue: &mut QueueSettings) -> Result<(), InvalidValue> {
        match (self.storage, self.values.parse(value, ValueSource::Argument)?) {
            (Storage::Fixed(set), Some(parsed)) => set(queue, parsed),
            (Storage::Stored(field), parsed) => (field.set)(&mut queue.limits, parsed),
            _ => {}
        }
        Ok(())
    }

    /// Checks the value of a policy key. Returns whether a serialised field of `limits` now holds it.
    pub(crate) fn store_key(&self, value: &Value, limits: &mut Limits) -> Result<bool, InvalidValue> {
        // As in RabbitMQ, a string may hold a number or a flag.
        let coerced = value.as_text().map(|_| self.values.coerce(value));
        let value = coerced.as_ref().unwrap_or(value);
        let parsed = self.values.parse(value, ValueSource::Policy)?.filter(|_| !self.is_derived());
        Ok(parsed.map(|parsed| self.set(limits, Some(parsed))).is_some())
    }

    /// Whether a redeclaration asks for a protection that the queue's `current` argument does not give.
    pub(crate) fn is_unmet(&self, wanted: &Value, current: Option<&Value>) -> bool {
        // False and the first word are the defaults, so they mean the same as no argument.
        let is_choice = matches!(self.values, Values::Flag | Values::Word(_));
        let meaning = |value| self.values.read(value).filter(|it| !is_choice || *it != Parsed::Number(0));
        let is_compared = match self.redeclaration {
            Redeclaration::SameIfGiven => true,
            Redeclaration::SameUnlessDefault => meaning(wanted).is_some(),
            Redeclaration::Same | Redeclaration::Ignored => false,
        };
        is_compared && meaning(wanted) != current.and_then(meaning)
    }

    fn field(&self) -> Option<Field> {
        match self.storage {
            Storage::Fixed(_) => None,
            Storage::Stored(field) | Storage::Derived(field) => Some(field),
        }
    }

    pub(super) fn get(&self, limits: &Limits) -> Option<Parsed> {
        (self.field()?.get)(limits)
    }

    pub(super) fn set(&self, limits: &mut Limits, value: Option<Parsed>) {
        if let Some(field) = self.field() {
            (field.set)(limits, value);
        }
    }

    fn merge_into(&self, limits: &mut Limits, value: Option<Parsed>) {
        let Some(new) = value else { return };
        let replaces = |old: Parsed| match self.merge {
            Merge::First => false,
            Merge::Lowest => new < old,
            Merge::LowestAboveZero => old == Parsed::Number(0) || (new != Parsed::Number(0) && new < old),
        };
        if self.get(limits).is_none_or(replaces) {
            self.set(limits, Some(new));
        }
    }
}

impl Limits {
    /// Merges in the settings that are stored only as a policy key, or as the queue argument `x-KEY`.
    #[must_use]
    pub fn with_keys<'k>(mut self, keys: impl IntoIterator<Item = (&'k str, &'k Value)>) -> Limits {
        for (key, value) in keys {
            if let Some(setting) = Setting::of_policy_key(key).filter(|it| it.is_derived()) {
                setting.merge_into(&mut self, setting.values.read(value));
            }
        }
        self
    }

    /// Merges in those limits of a policy that apply to this role.
    pub(crate) fn merge(&mut self, policy: &Limits, role: Role) {
        for setting in SETTINGS.iter().filter(|setting| setting.applies_to(role)) {
            setting.merge_into(self, setting.get(policy));
        }
    }

    /// The limits that are set, under their policy keys.
    pub fn keys(&self) -> impl Iterator<Item = (&'static str, Value)> {
        SETTINGS.iter().filter_map(|it| Some((it.policy_key()?, it.values.format(it.get(self)?))))
    }
}
