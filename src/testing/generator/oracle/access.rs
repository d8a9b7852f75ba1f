//! Access: each success was permitted, also after a revocation, and nothing that is permitted is forbidden. A publish
//! without permission is void, which `fate` checks.

use crate::client::Task;
use crate::model::Model;
use crate::plan::{Action, Order, User};
use crate::report::{Checked, violation};

pub fn check_success(task: &Task, was_revoked: bool) -> Checked {
    if was_revoked
        && matches!(task, Task::Consume { .. } | Task::Read { .. } | Task::Get { .. } | Task::Purge(_))
    {
        return violation("access: a request succeeds after a revocation", format_args!("{task:?}"));
    }
    Ok(())
}

/// The reader has the tag `management`, and may read every queue. The contractor has the tag `policymaker`.
pub fn check_action(model: &Model, order: &Order, status: u16) -> Checked {
    let is_permitted = match (order.user, &order.action) {
        (User::Administrator, _) => true,
        (User::Reader, action) => {
            matches!(action, Action::Purge | Action::Discard | Action::Browse | Action::Get)
        }
        (_, Action::SetPolicy { is_operator: true, .. } | Action::DeletePolicy { is_operator: true }) => {
            false
        }
        (_, Action::CloseConnections | Action::Replicate) => false,
        // A policymaker needs only an entry for the virtual host.
        (User::Contractor, Action::SetPolicy { .. } | Action::DeletePolicy { .. }) if model.keeps_entry => {
            true
        }
        // Even a node that is cut off accepts no change of the cluster metadata by outdated permissions.
        (User::Contractor, action)
            if model.is_revocation_committed
                && (action.changes_settings()
                    || matches!(action, Action::Delete | Action::Unbind | Action::Pause)) =>
        {
            false
        }
        (User::Contractor, _) if model.revocation == Some(false) => return Ok(()),
        (user, _) => !model.is_revoked(user),
    };
    let detail = format_args!("{status} for {order:?}");
    match status {
        200..300 if !is_permitted => violation("access: an action succeeds without a permission", detail),
        401 | 403 if is_permitted => violation("access: a permitted action is forbidden", detail),
        500 => violation("progress: an action causes an internal error", detail),
        _ => Ok(()),
    }
}

pub fn check_delivery(model: &Model, user: User, message: usize) -> Checked {
    if model.is_revoked(user) && message >= model.sent_before_revocation {
        return violation(
            "access: a consumer continues after a revocation",
            format_args!("message {message}"),
        );
    }
    Ok(())
}

/// Any refusal for lack of resources or of a node is accepted, because the client is told of it.
pub fn check_refusal(model: &Model, user: User, code: Option<u16>, text: &str) -> Checked {
    let is_limited = user != User::Administrator && (user != User::Contractor || model.revocation.is_some());
    match code {
        Some(403 | 530) if !is_limited => violation("access: a permitted request is forbidden", text),
        Some(501..=505) if user != User::Remote => {
            violation("content: the broker rejects a valid frame", text)
        }
        _ => Ok(()),
    }
}
