//! Access: each success was permitted, also after a revocation, and nothing that is permitted is forbidden. A publish
//! without permission is void, which `fate` checks.

use crate::client::Task;
use crate::model::{Model, Right};
use crate::plan::{Action, Order, Profile, Revocation, User};
use crate::report::{Checked, violation};

pub fn check_success(task: &Task, is_forbidden: bool) -> Checked {
    if is_forbidden {
        return violation("access: a request succeeds without a permission", format_args!("{task:?}"));
    }
    Ok(())
}

/// `is_barred` says that the user had lost its virtual host before the connection began.
pub fn check_opening(profile: Profile, is_barred: bool) -> Checked {
    if is_barred {
        return violation(
            "access: a node admits a user that the cluster has revoked",
            format_args!("{profile:?}"),
        );
    }
    Ok(())
}

fn only_reads(action: &Action) -> bool {
    use Action::*;
    matches!(
        action,
        Purge | PurgeKey | Discard | DiscardKey | Browse | Summary | Rewind | Get | Take | Reject
    )
}

/// The contractor has the tag `policymaker`. `None` says that the manual allows either answer.
fn is_permitted_to_contractor(model: &Model, action: &Action) -> Option<bool> {
    use Action::*;
    let Some(revoked) = model.revoked else { return Some(true) };
    let is_whole = revoked.kind.takes(Right::Write);
    let keeps_entry = !is_whole || revoked.kind == Revocation::EmptyPatterns;
    match action {
        // A policymaker needs only an entry for the virtual host.
        SetPolicy { .. } | Overrule(_) | DeletePolicy { .. } if keeps_entry => Some(true),
        Bridge | PauseBridge | ResumeBridge | RestartBridge | DeleteBridge if keeps_entry => None,
        // Even a node that is cut off accepts no request by outdated permissions.
        _ if !revoked.is_committed => None,
        _ if is_whole => Some(false),
        Bind => Some(false),
        Retry | Move | Park | Edit | Deliver | Unbind if revoked.kind.takes(Right::Read) => Some(false),
        _ if only_reads(action) => Some(!revoked.kind.takes(Right::Read)),
        _ => None,
    }
}

fn is_permitted(model: &Model, Order { user, queue, action, .. }: &Order) -> Option<bool> {
    use Action::*;
    let may_be_reserved = !matches!(
        action,
        Browse | Summary | SetPolicy { .. } | Overrule(_) | DeletePolicy { .. } | DeleteDelayedExchange
    );
    match (user, action) {
        (User::Administrator, _) => Some(true),
        _ if may_be_reserved && model.is_reserved(*user, *queue) => Some(false),
        (_, SetPolicy { is_operator: true, .. } | DeletePolicy { is_operator: true }) => Some(false),
        (_, CloseConnections | Replicate) => Some(false),
        (User::Contractor, _) => is_permitted_to_contractor(model, action),
        (User::Reader, _) => Some(only_reads(action)),
        (User::Writer | User::Neighbour | User::Stranger | User::Remote, _) => Some(false),
    }
}

pub fn check_action(model: &Model, order: &Order, status: u16) -> Checked {
    let detail = format_args!("{status} for {order:?}");
    match (status, is_permitted(model, order)) {
        (200..300, Some(false)) => violation("access: an action succeeds without a permission", detail),
        (401 | 403, Some(true)) => violation("access: a permitted action is forbidden", detail),
        (500, _) => violation("progress: an action causes an internal error", detail),
        _ => Ok(()),
    }
}

pub fn check_delivery(model: &Model, profile: Profile, message: usize) -> Checked {
    if model.first_forbidden(profile).is_some_and(|first| message >= first) {
        return violation(
            "access: a consumer continues after a revocation",
            format_args!("message {message}"),
        );
    }
    Ok(())
}

/// `is_forbidden` says that the client has sent something that must fail.
pub fn check_refusal(
    model: &Model,
    (user, is_forbidden): (User, bool),
    code: Option<u16>,
    text: &str,
) -> Checked {
    let is_limited = is_forbidden
        || (user != User::Administrator && (user != User::Contractor || model.revoked.is_some()));
    match code {
        Some(403 | 530) if !is_limited => violation("access: a permitted request is forbidden", text),
        Some(501..=505) if user != User::Remote => {
            violation("content: the broker rejects a valid frame", text)
        }
        _ => Ok(()),
    }
}
