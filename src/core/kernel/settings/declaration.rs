//! Validates the arguments of a queue against the tables of settings and conflicts.

use super::row::Redeclaration;
use super::{
    Argument, Conflict, InvalidValue, QueueKind, QueueSettings, QueueUpdate, SETTINGS, Setting, Unit,
    ValueSource, Values,
};
use crate::value::Value;

/// Arguments whose ranges RabbitMQ checks for a stream, and which are not settings of the queue.
const STREAM_HINTS: [(&str, Values); 2] = [
    ("x-stream-filter-size-bytes", Values::Number(16, 255, Unit::Bytes)),
    ("x-initial-cluster-size", Values::Number(1, i64::MAX, Unit::Other("Replicas"))),
];

/// Why a queue cannot have these flags and arguments.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum InvalidDeclaration {
    /// The argument with this name does not have one of its valid values.
    #[error("{0} is invalid, expected {expected}", expected = .1.expected(ValueSource::Argument))]
    Value(&'static str, Values, InvalidValue),
    /// Only a classic queue can have this property.
    #[error("the property {0} requires a classic queue")]
    Property(&'static str),
    /// A queue of this type refuses the argument.
    #[error("{0} {remedy}", remedy = remedy(*.1))]
    QueueType(&'static str, QueueKind),
    /// Two settings cannot work together.
    #[error("{} is invalid: {}", .0.argument, .0.reason)]
    Conflict(&'static Conflict),
}

fn remedy(kind: QueueKind) -> String {
    match kind {
        QueueKind::Classic => {
            "requires a quorum queue: set x-queue-type to quorum, or use a policy".to_owned()
        }
        _ => format!("is not supported with x-queue-type: {}", kind.name()),
    }
}

impl QueueSettings {
    /// Adds the arguments of a declaration to its flags. A classic queue may still get another type from its virtual
    /// host, so call [`Self::check_type`] when that is known.
    ///
    /// # Errors
    /// An argument is invalid, or conflicts with another argument or a flag.
    pub fn with_arguments(
        mut self,
        arguments: &[(String, Value)],
    ) -> Result<QueueSettings, InvalidDeclaration> {
        self.store(arguments, |setting| setting.name == "x-queue-type")?;
        let kind = self.kind;
        if kind != QueueKind::Classic {
            let properties = [
                ("auto-delete", self.auto_delete),
                ("exclusive-owner", self.exclusive.is_some()),
                ("non-durable", !self.durable),
            ];
            if let Some((property, _)) = properties.into_iter().find(|(_, is_set)| *is_set) {
                return Err(InvalidDeclaration::Property(property));
            }
            self.check_type()?;
        }
        for (name, values) in STREAM_HINTS.into_iter().filter(|_| kind == QueueKind::Stream) {
            let parsed = self.argument(name).map(|value| values.parse(value, ValueSource::Argument));
            parsed.transpose().map_err(|error| InvalidDeclaration::Value(name, values, error))?;
        }
        self.store(arguments, |setting| setting.is_checked_in(kind))?;
        let conflict = self.conflicts().next();
        conflict.map_or(Ok(self), |conflict| Err(InvalidDeclaration::Conflict(conflict)))
    }

    /// The settings with some arguments changed, which must all have policy keys. [`Value::Void`] removes an argument.
    ///
    /// # Errors
    /// A new value is invalid, or causes a conflict that the queue did not have.
    pub fn with_changes(&self, changes: &[(String, Value)]) -> Result<QueueSettings, InvalidDeclaration> {
        let names: Vec<String> = changes.iter().map(|(name, _)| name.clone()).collect();
        let given: Vec<_> = changes.iter().filter(|(_, value)| *value != Value::Void).cloned().collect();
        let mut wanted = QueueSettings { kind: self.kind, ..QueueSettings::default() };
        wanted.store(&given, |_| true)?;
        wanted.check_type()?;
        let changed = QueueUpdate::of_arguments(self, &wanted, &names).applied_to(self);
        let conflict = changed.conflicts().find(|new| !self.conflicts().any(|old| std::ptr::eq(old, *new)));
        conflict.map_or(Ok(changed), |conflict| Err(InvalidDeclaration::Conflict(conflict)))
    }

    /// Checks that the queue's type takes its arguments.
    ///
    /// # Errors
    /// [`InvalidDeclaration::QueueType`] with the first argument that the type refuses.
    pub fn check_type(&self) -> Result<(), InvalidDeclaration> {
        let is_refused =
            |it: &&Setting| it.refused_by.contains(&self.kind) && self.argument(it.name).is_some();
        let refused = SETTINGS.iter().find(is_refused);
        refused.map_or(Ok(()), |setting| Err(InvalidDeclaration::QueueType(setting.name, self.kind)))
    }

    /// Keeps all arguments as they were given, and parses those of the selected settings.
    fn store(
        &mut self,
        arguments: &[(String, Value)],
        selects: impl Fn(&&Setting) -> bool,
    ) -> Result<(), InvalidDeclaration> {
        for setting in SETTINGS.iter().filter(selects) {
            if let Some((_, value)) = arguments.iter().find(|(name, _)| name == setting.name) {
                let invalid = |error| InvalidDeclaration::Value(setting.name, setting.values, error);
                setting.store(value, self).map_err(invalid)?;
            }
        }
        let is_compared =
            |it: &Setting| it.redeclaration == Redeclaration::Same && it.is_checked_in(self.kind);
        let kept = arguments.iter().cloned().map(|(name, value)| {
            let compared = Setting::of_argument(&name).is_some_and(is_compared);
            Argument { name, value, compared }
        });
        self.arguments = kept.collect();
        Ok(())
    }
}
