//! The users that cannot connect, because they have no permissions.

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use crate::AppState;

/// The most users that a summary names.
const MAX_USERS: usize = 5;

/// The finding belongs to the node, because metrics need no login and must not reveal the names of users.
pub(super) fn symptom(state: &AppState) -> Option<Symptom> {
    let users = state.administration.locked_out_users();
    if users.is_empty() {
        return None;
    }
    let mut names = Vec::from_iter(users.iter().take(MAX_USERS).map(|user| format!("'{user}'")));
    if users.len() > MAX_USERS {
        names.push(format!("and {} more", users.len() - MAX_USERS));
    }
    let summary =
        format!("These users cannot connect, because they have no permissions: {}.", names.join(", "));
    let node = Object::node(&state.options.node);
    Some(Symptom::new(Code::NoPermissions, node, summary, &[("users", users.len() as u64)]))
}
