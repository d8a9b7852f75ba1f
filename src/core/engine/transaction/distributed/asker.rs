//! Who may use a branch of a distributed transaction.

use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Who asks for a branch. Nodes send this to each other, so the names are part of the cluster format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Asker {
    User(Option<Arc<str>>),
    /// A user with all rights, or an operator.
    Privileged,
}

impl Asker {
    /// Whoever completes a branch decides about messages, so only its owner and users with all rights may use
    /// it.
    pub(crate) fn may_use(&self, owner: Option<&Arc<str>>) -> bool {
        match self {
            Asker::User(user) => owner.is_none() || owner == user.as_ref(),
            Asker::Privileged => true,
        }
    }
}
