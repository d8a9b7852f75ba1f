//! Annotations: short values that tools keep about objects, such as who owns a queue. The broker only stores
//! them.

use super::{Decided, View};
use crate::administration::Outcome;
use crate::administration::check::Subject;
use crate::administration::fault::Thing;
use crate::model::{AdministeredChange, AnnotationKey};
use std::sync::Arc;

const MAX_ANNOTATIONS: usize = 1_000_000;
/// The most bytes in a value, or in a part of a key.
const MAX_BYTES: usize = 1024;
/// The prefix of the topics under which bridges store their definitions and state.
pub const BRIDGE_TOPICS: &str = "bridges/";
/// The most bytes in a value of those topics. A definition may contain certificates.
pub const MAX_BRIDGE_BYTES: usize = 64 << 10;

pub(super) fn set(view: View<'_>, changes: &[(AnnotationKey, Option<Arc<str>>)]) -> Decided {
    let annotations = &view.state.annotations;
    let mut count = annotations.size();
    for (key, value) in changes {
        let subject = Subject(Thing::Annotation, &key.name);
        let of_bridge = value.as_ref().filter(|_| key.topic.starts_with(BRIDGE_TOPICS));
        if let Some(value) = of_bridge {
            view.host(&key.vhost)?;
            subject.check_length("the value", value.len(), MAX_BRIDGE_BYTES)?;
        }
        let short_value = value.as_ref().filter(|_| of_bridge.is_none());
        let parts = [&key.topic, &key.vhost, &key.name].into_iter().chain(short_value);
        subject.check_length(
            "the longest name or value",
            parts.map(|it| it.len()).max().unwrap_or(0),
            MAX_BYTES,
        )?;
        count += usize::from(value.is_some() && !annotations.contains_key(key));
        if count > MAX_ANNOTATIONS {
            return Err(subject.too_many(MAX_ANNOTATIONS));
        }
    }
    let changed = changes.iter().filter(|(key, value)| annotations.get(key) != value.as_ref());
    let changes: Vec<_> =
        changed.map(|(key, value)| AdministeredChange::Annotation(key.clone(), value.clone())).collect();
    Ok((if changes.is_empty() { Outcome::Unchanged } else { Outcome::Changed }, changes))
}
