//! One resource of the input. A conversion takes out the fields that it handles, and [`Source::finish`] reports the rest.
//!
//! A path is a list of keys with dots between them. Null and the empty string count as not set, as in RabbitMQ's operators.

use serde_json::{Map, Value, json};

/// The fields that Kubernetes and the operators write.
const BOOKKEEPING: &str = "status metadata.uid metadata.resourceVersion metadata.generation metadata.creationTimestamp \
    metadata.managedFields metadata.selfLink metadata.finalizers metadata.ownerReferences metadata.generateName";
/// Prefixes of the labels and annotations by which tools track an object. A copy could make them prune the new one.
const TRACKING: &str = "kubectl.kubernetes.io/ meta.helm.sh/ argocd.argoproj.io/tracking-id argocd.argoproj.io/instance \
    kustomize.toolkit.fluxcd.io/name helm.toolkit.fluxcd.io/name rabbitmq.com/";

/// The error is the reason why the whole resource is left out.
pub(super) type Outcome<T = ()> = Result<T, String>;

/// How much a note matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    /// Left out without an effect on applications.
    Ignored,
    /// Converted with a difference.
    Changed,
    /// Left out although it may matter.
    Refused,
}

impl Level {
    pub(super) fn name(self) -> &'static str {
        match self {
            Level::Ignored => "ignored",
            Level::Changed => "changed",
            Level::Refused => "refused",
        }
    }
}

pub(super) struct Source {
    file: String,
    pub(super) api_version: String,
    pub(super) kind: String,
    pub(super) name: String,
    /// Empty if the manifest has none.
    pub(super) namespace: String,
    /// The fields that have not been taken yet.
    pub(super) rest: Value,
    pub(super) notes: Vec<(Level, String)>,
}

impl Source {
    pub(super) fn new(file: &str, mut rest: Value) -> Source {
        let [api_version, kind, name, namespace] =
            ["apiVersion", "kind", "metadata.name", "metadata.namespace"].map(|path| {
                let text = path.split('.').fold(&rest, |value, key| &value[key]).as_str().map(str::to_owned);
                text.inspect(|_| drop(remove(&mut rest, path))).unwrap_or_default()
            });
        Source { file: file.to_owned(), api_version, kind, name, namespace, rest, notes: Vec::new() }
    }

    pub(super) fn is_rabbitmq(&self) -> bool {
        self.api_version.starts_with("rabbitmq.com/")
    }

    pub(super) fn is_secret(&self) -> bool {
        self.api_version == "v1" && self.kind == "Secret"
    }

    pub(super) fn note(&mut self, level: Level, text: impl std::fmt::Display) {
        let Source { file, kind, namespace, name, .. } = self;
        let slash = if namespace.is_empty() { "" } else { "/" };
        self.notes.push((level, format!("{file}: {kind} {namespace}{slash}{name}: {text}")));
    }

    pub(super) fn take(&mut self, path: &str) -> Option<Value> {
        remove(&mut self.rest, path).filter(|value| !value.is_null() && value != "")
    }

    fn take_as<T>(
        &mut self,
        path: &str,
        expected: &str,
        read: fn(&Value) -> Option<T>,
    ) -> Outcome<Option<T>> {
        let wrong = || format!("{path} has the wrong type, expected {expected}");
        self.take(path).map(|value| read(&value).ok_or_else(wrong)).transpose()
    }

    pub(super) fn text(&mut self, path: &str) -> Outcome<Option<String>> {
        self.take_as(path, "a string in quotes", |value| value.as_str().map(str::to_owned))
    }

    pub(super) fn required(&mut self, path: &str) -> Outcome<String> {
        self.text(path)?.ok_or_else(|| format!("{path} is missing"))
    }

    /// Takes one of these words.
    pub(super) fn choice(&mut self, path: &str, words: &[&str]) -> Outcome<Option<String>> {
        match self.text(path)? {
            Some(word) if !words.contains(&word.as_str()) => {
                Err(format!("{path} is {word:?}, expected one of {}", words.join(", ")))
            }
            word => Ok(word),
        }
    }

    pub(super) fn flag(&mut self, path: &str) -> Outcome<bool> {
        Ok(self.take_as(path, "true or false", Value::as_bool)?.unwrap_or(false))
    }

    pub(super) fn number(&mut self, path: &str) -> Outcome<Option<i64>> {
        self.take_as(path, "a whole number", Value::as_i64)
    }

    /// Takes a limit. A negative one means that there is none.
    pub(super) fn limit(&mut self, path: &str) -> Outcome<Option<i64>> {
        Ok(self.number(path)?.filter(|limit| *limit >= 0))
    }

    pub(super) fn texts(&mut self, path: &str) -> Outcome<Vec<String>> {
        let read = |list: &Value| list.as_array()?.iter().map(|it| it.as_str().map(str::to_owned)).collect();
        Ok(self.take_as(path, "a list of strings", read)?.unwrap_or_default())
    }

    pub(super) fn mapping(&mut self, path: &str) -> Outcome<Map<String, Value>> {
        Ok(self.take_as(path, "a mapping", |value| value.as_object().cloned())?.unwrap_or_default())
    }

    pub(super) fn vhost(&mut self) -> Outcome<String> {
        Ok(self.text("spec.vhost")?.unwrap_or_else(|| "/".into()))
    }

    /// Takes the fields at these space-separated paths, and reports those that ask for something.
    pub(super) fn leave_out(&mut self, level: Level, paths: &str, reason: &str) {
        let is_set = |path: &&str| self.take(path).is_some_and(|value| value != false && !is_empty(&value));
        let found: Vec<_> = paths.split(' ').filter(is_set).collect();
        if !found.is_empty() {
            self.note(level, format!("{}: {reason}", found.join(", ")));
        }
    }

    /// Takes the metadata for the converted resource.
    pub(super) fn metadata(&mut self) -> Outcome<Value> {
        let mut metadata = self.metadata_named(&self.name);
        for field in ["labels", "annotations"] {
            let entries = self.mapping(&format!("metadata.{field}"))?.into_iter();
            let (tracking, own): (Map<_, _>, Map<_, _>) =
                entries.partition(|(key, _)| TRACKING.split(' ').any(|it| key.starts_with(it)));
            for key in tracking.keys() {
                self.note(Level::Ignored, format!("metadata.{field}.{key}: it belongs to the old resource"));
            }
            metadata[field] = own.into();
        }
        Ok(compact(metadata))
    }

    /// The metadata of another object in the same namespace.
    pub(super) fn metadata_named(&self, name: &str) -> Value {
        compact(json!({ "name": name, "namespace": Some(&self.namespace).filter(|it| !it.is_empty()) }))
    }

    /// Reports everything that the conversion has not taken.
    pub(super) fn finish(&mut self, outcome: Outcome) {
        if let Err(reason) = outcome {
            self.notes.clear();
            return self.note(Level::Refused, format!("not converted: {reason}"));
        }
        self.leave_out(Level::Ignored, BOOKKEEPING, "written by Kubernetes or an operator");
        self.leave_out(
            Level::Ignored,
            "metadata.labels metadata.annotations",
            "the resource is merged into another",
        );
        let rest = self.rest.take();
        self.report_fields("", &rest);
    }

    fn report_fields(&mut self, prefix: &str, mapping: &Value) {
        for (key, value) in mapping.as_object().into_iter().flatten() {
            match value {
                Value::Object(fields) if !fields.is_empty() => {
                    self.report_fields(&format!("{prefix}{key}."), value)
                }
                _ if is_empty(value) => self.note(Level::Ignored, format!("{prefix}{key}: it is empty")),
                _ => {
                    self.note(Level::Refused, format!("{prefix}{key}: the field is unknown or not supported"))
                }
            }
        }
    }
}

/// Removes a field, and the mappings that become empty.
fn remove(value: &mut Value, path: &str) -> Option<Value> {
    let fields = value.as_object_mut()?;
    let Some((key, rest)) = path.split_once('.') else { return fields.remove(path) };
    let removed = remove(fields.get_mut(key)?, rest);
    if fields[key].as_object().is_some_and(Map::is_empty) {
        fields.remove(key);
    }
    removed
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Array(items) => items.is_empty(),
        other => other.is_null() || other == "",
    }
}

/// Removes the fields that are null, `{}` or `[]`. It does not descend, because those values matter in copied parts.
pub(super) fn compact(mut mapping: Value) -> Value {
    if let Some(fields) = mapping.as_object_mut() {
        fields.retain(|_, value| ![json!(null), json!({}), json!([])].contains(value));
    }
    mapping
}
