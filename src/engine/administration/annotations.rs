//! Annotations: short values that tools keep about objects, such as who owns a queue. The broker only stores them.

use super::Outcome;
use super::check::Subject;
use crate::administration::fault::{Fault, Thing};
use crate::metadata::Metadata;
use crate::model::administered::AdministeredChange;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_ANNOTATIONS: usize = 1_000_000;
/// The most bytes in a value, or in a part of a key.
const MAX_BYTES: usize = 1024;

/// What an annotation is about. This is part of the journal's format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AnnotationKey {
    /// The purpose and the kind of object, for example `owner/queues`.
    pub topic: Arc<str>,
    /// The object's virtual host, or empty. The annotation is deleted with the virtual host.
    pub vhost: Arc<str>,
    /// The object's name.
    pub name: Arc<str>,
}

pub(super) fn annotate(
    metadata: &Metadata,
    changes: Vec<(AnnotationKey, Option<Arc<str>>)>,
) -> Result<Outcome, Fault> {
    metadata.change_administered(|administered, records| {
        let mut count = administered.annotations.size();
        for (key, value) in &changes {
            let subject = Subject(Thing::Annotation, &key.name);
            let parts = [&key.topic, &key.vhost, &key.name].into_iter().chain(value);
            subject.check_length(
                "the longest part",
                parts.map(|it| it.len()).max().unwrap_or(0),
                MAX_BYTES,
            )?;
            count += usize::from(value.is_some() && !administered.annotations.contains_key(key));
            if count > MAX_ANNOTATIONS {
                return Err(subject.too_many(MAX_ANNOTATIONS));
            }
        }
        let changed =
            changes.into_iter().filter(|(key, value)| administered.annotations.get(key) != value.as_ref());
        records.extend(changed.map(|(key, value)| AdministeredChange::Annotation(key, value)));
        Ok(if records.is_empty() { Outcome::Unchanged } else { Outcome::Changed })
    })
}

pub(super) fn annotations_under(metadata: &Metadata, prefix: &str) -> BTreeMap<AnnotationKey, Arc<str>> {
    let first = AnnotationKey { topic: prefix.into(), vhost: Arc::default(), name: Arc::default() };
    let administered = metadata.load();
    let found = administered.annotations.range(first..).take_while(|(key, _)| key.topic.starts_with(prefix));
    found.map(|(key, value)| (key.clone(), Arc::clone(value))).collect()
}
