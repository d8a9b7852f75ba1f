//! Bindings that last as long as the session that created them. They have the argument `x-scope`, as with
//! Apache qpidd.

use crate::error::Fault;
use crate::spec::execution::ErrorCode;
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{Binding, Destination};
use std::collections::BTreeSet;

/// The most such bindings of a session, because it has to remember them.
const SCOPED_MAX: usize = 10_000;

/// A binding by exchange, queue and key.
pub(crate) type Scoped = (String, String, String);

/// The bindings of one session.
#[derive(Debug, Default)]
pub(crate) struct ScopedBindings(BTreeSet<Scoped>);

/// The exchange, queue and key of a binding, if it ends with its session.
pub(crate) fn scoped(binding: &Binding) -> Option<Scoped> {
    let scope = binding.arguments.iter().find(|(name, _)| name == "x-scope");
    let Destination::Queue(queue) = &binding.destination else { return None };
    let lasts = scope.is_some_and(|(_, scope)| scope.as_bytes() == Some(b"session"));
    lasts.then(|| (binding.source.clone(), queue.clone(), binding.key.clone()))
}

impl ScopedBindings {
    /// Returns an error if the session has too many of these bindings.
    pub(crate) fn check_room(&self) -> Result<(), Fault> {
        if self.0.len() < SCOPED_MAX {
            return Ok(());
        }
        let text = format!("a session may have at most {SCOPED_MAX} bindings with x-scope");
        Err(Fault::new(ErrorCode::RESOURCE_LIMIT_EXCEEDED, text))
    }

    pub(crate) fn insert(&mut self, scoped: Scoped) {
        self.0.insert(scoped);
    }

    pub(crate) fn remove(&mut self, scoped: &Scoped) {
        self.0.remove(scoped);
    }

    /// Takes the requests that remove these bindings when the session ends.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = Request> + use<> {
        let all = std::mem::take(&mut self.0).into_iter();
        all.map(|(source, queue, key)| Request::UnbindKey { source, queue, key })
    }
}
