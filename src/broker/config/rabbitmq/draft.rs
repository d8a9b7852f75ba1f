//! A translation in progress: RabbitMQ's keys are taken out one by one, and Fairlead's are set.
//!
//! A key that is taken must be used, ignored with a reason, or refused. Any other is refused at the end.

use super::conf::{Setting, Settings};
use super::{Translation, unused};
use crate::config::yaml::node::{Node, Value};
use crate::config::yaml::problem::{Place, Problem};
use std::collections::BTreeMap;

/// The place of values that no key has asked for.
pub(super) const PRESET: Place = Place::Override("RabbitMQ's default");

pub(super) struct Draft {
    remaining: Settings,
    /// The keys that were taken, and have been neither used nor reported yet.
    unaccounted: BTreeMap<String, Setting>,
    tree: Node,
    ignored: Vec<Problem>,
    refused: Vec<Problem>,
}

impl Draft {
    pub(super) fn new(remaining: Settings) -> Draft {
        let tree = Node { place: PRESET, value: Value::Map(Vec::new()) };
        Draft { remaining, unaccounted: BTreeMap::new(), tree, ignored: Vec::new(), refused: Vec::new() }
    }

    pub(super) fn take(&mut self, key: &str) -> Option<Setting> {
        let setting = self.remaining.0.remove(key)?;
        self.unaccounted.insert(setting.key.clone(), setting.clone());
        Some(setting)
    }

    /// The keys with a prefix that have not been taken yet.
    pub(super) fn peek<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Setting> {
        self.remaining.0.values().filter(move |setting| setting.key.starts_with(prefix))
    }

    /// Takes the keys with a prefix. Those that go on with a number are in numerical order.
    pub(super) fn take_all(&mut self, prefix: &str) -> Vec<Setting> {
        let taken = self.remaining.0.extract_if(.., |key, _| key.starts_with(prefix));
        let mut all: Vec<Setting> = taken.map(|(_, setting)| setting).collect();
        self.unaccounted.extend(all.iter().map(|it| (it.key.clone(), it.clone())));
        all.sort_by_key(|it| {
            it.key[prefix.len()..].split('.').next().and_then(|number| number.parse::<u32>().ok())
        });
        all
    }

    /// Takes a key, and refuses it if `parse` does not accept its value.
    pub(super) fn take_as<T>(
        &mut self,
        key: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<(T, Setting)> {
        let setting = self.take(key)?;
        let Some(value) = parse(&setting.value) else {
            self.refuse(&setting, format!("the value {:?}, expected {expected}", setting.value));
            return None;
        };
        Some((value, setting))
    }

    pub(super) fn take_flag(&mut self, key: &str) -> Option<(bool, Setting)> {
        self.take_as(key, "true or false", flag)
    }

    /// Sets `path` to the converted value of a key, if that is given.
    pub(super) fn map<T: Into<Value>>(
        &mut self,
        key: &str,
        path: &str,
        expected: &str,
        convert: impl Fn(&str) -> Option<T>,
    ) {
        if let Some((value, setting)) = self.take_as(key, expected, convert) {
            self.set(path, value, &setting);
        }
    }

    /// Sets `path` to the text of a key, if that is given.
    pub(super) fn copy(&mut self, key: &str, path: &str) {
        match self.take(key) {
            Some(setting) if setting.value.starts_with("encrypted:") => {
                self.refuse(&setting, "encrypted values are not supported, expected the plain value");
            }
            Some(setting) => self.set(path, setting.value.as_str(), &setting),
            None => {}
        }
    }

    pub(super) fn set(&mut self, path: &str, value: impl Into<Value>, from: &Setting) {
        self.mark_used(from);
        self.put(path, value.into(), &from.place);
    }

    /// Sets `path` to a value that several keys give together.
    pub(super) fn set_from_all(&mut self, path: &str, value: impl Into<Value>, from: &[Setting]) {
        if let Some(first) = from.first() {
            from.iter().for_each(|setting| self.mark_used(setting));
            self.set(path, value, first);
        }
    }

    /// Lets the keys with a prefix stand for those with another one. Messages still name them as they were written.
    pub(super) fn rename(&mut self, old: &str, new: &str) {
        let renamed: Vec<_> = self.remaining.0.extract_if(.., |key, _| key.starts_with(old)).collect();
        self.remaining
            .0
            .extend(renamed.into_iter().map(|(key, setting)| (key.replacen(old, new, 1), setting)));
    }

    /// Passes a value on, unless there is a reason to ignore it.
    pub(super) fn unless<T>(
        &mut self,
        is_ignored: bool,
        reason: &str,
        taken: Option<(T, Setting)>,
    ) -> Option<(T, Setting)> {
        taken.iter().filter(|_| is_ignored).for_each(|(_, setting)| self.ignore(setting, reason));
        taken.filter(|_| !is_ignored)
    }

    /// Records that a key has contributed to a value, or has decided that none is set.
    pub(super) fn mark_used(&mut self, setting: &Setting) {
        self.unaccounted.remove(&setting.key);
    }

    /// Sets a key whose default is not RabbitMQ's.
    pub(super) fn preset(&mut self, path: &str, value: impl Into<Value>) {
        self.put(path, value.into(), &PRESET);
    }

    fn put(&mut self, path: &str, mut value: Value, place: &Place) {
        if let Value::List(items) = &mut value {
            items.iter_mut().for_each(|item| item.place = place.clone());
        }
        self.tree.set(&path.split('.').collect::<Vec<_>>(), Node { place: place.clone(), value });
    }

    pub(super) fn ignore(&mut self, setting: &Setting, reason: &str) {
        self.mark_used(setting);
        self.ignored.push(setting.problem(reason));
    }

    pub(super) fn refuse(&mut self, setting: &Setting, reason: impl Into<String>) {
        self.mark_used(setting);
        self.refused.push(setting.problem(reason));
    }

    pub(super) fn finish(mut self) -> Translation {
        for (key, setting) in std::mem::take(&mut self.remaining.0) {
            match unused::judge(&key, &setting.value) {
                Ok(reason) => self.ignore(&setting, reason),
                Err(reason) => self.refuse(&setting, reason),
            }
        }
        // A key that the translation has overlooked may protect something. Beside a refusal, it is only a consequence.
        if self.refused.is_empty() {
            let reason = "not supported in this combination of keys; see docs/reference/rabbitmq-conf.md";
            self.refused.extend(self.unaccounted.values().map(|setting| setting.problem(reason)));
        }
        let Draft { tree, mut ignored, mut refused, .. } = self;
        for problems in [&mut ignored, &mut refused] {
            problems.sort_by(|left, right| left.place.cmp(&right.place));
        }
        Translation { tree, ignored, refused, pid_file: None }
    }
}

pub(super) fn flag(text: &str) -> Option<bool> {
    match text {
        "true" | "on" => Some(true),
        "false" | "off" => Some(false),
        _ => None,
    }
}

/// A list of strings.
pub(super) fn list(items: impl IntoIterator<Item: Into<Value>>) -> Value {
    Value::List(items.into_iter().map(|item| Node { place: PRESET, value: item.into() }).collect())
}

impl From<bool> for Value {
    fn from(value: bool) -> Value {
        Value::Boolean(value)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Value {
        Value::Integer(value)
    }
}

impl From<&str> for Value {
    fn from(value: &str) -> Value {
        Value::Text(value.to_owned())
    }
}

impl From<String> for Value {
    fn from(value: String) -> Value {
        Value::Text(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_taken_and_dropped_is_refused() {
        let mut settings = Settings::default();
        ["used", "ignored", "dropped", "all.1", "all.2"]
            .iter()
            .for_each(|key| settings.set(key, "1", PRESET));
        let mut draft = Draft::new(settings);
        draft.copy("used", "value");
        let (ignored, _dropped, all) =
            (draft.take("ignored").unwrap(), draft.take("dropped"), draft.take_all("all."));
        draft.ignore(&ignored, "harmless");
        draft.set("first", true, &all[0]);
        let refused: Vec<_> = draft.finish().refused.into_iter().map(|problem| problem.key).collect();
        assert_eq!(refused, ["all.2", "dropped"]);
    }
}
