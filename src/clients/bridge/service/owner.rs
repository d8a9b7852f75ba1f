//! What a bridge may do at the moment, by the rights of its owner.

use super::Settings;
use crate::ends::Grant;
use fairlead_engine::Broker;
pub use fairlead_engine::access::Owner;
use fairlead_engine::access::{Action, Subject};

/// The error says why a bridge of this owner may not run in `vhost`.
pub(super) fn grant(
    owner: &Owner,
    broker: &Broker,
    settings: &Settings,
    vhost: &str,
) -> Result<Grant, String> {
    let (subject, name) = (owner.subject(), owner.name().cloned().unwrap_or_default());
    let may = |action| broker.administration().authorize(&subject, action).is_ok();
    let is_unchecked = matches!(subject, Subject::Nobody);
    let is_administrator = may(Action::Administer) || (is_unchecked && settings.outlive_logins);
    if is_administrator || (may(Action::SetPolicies) && may(Action::Enter(vhost))) {
        let is_of_file = *owner == Owner::File;
        return Ok(Grant {
            user: name,
            owner: if is_unchecked { Owner::File } else { owner.clone() },
            is_restricted: !is_administrator,
            may_reach_any_host: is_of_file
                || (is_administrator && !broker.settings().authentication.disabled),
            may_read_any_file: is_of_file,
        });
    }
    Err(match owner {
        Owner::Anonymous => "the bridge was created without authentication, which is now required".to_owned(),
        Owner::Outside(_) => format!(
            "the bridge would outlive the access of '{name}', who has logged in with a token or at a backend; set it as a \
             user of the broker, or set bridges.outlive_logins to true"
        ),
        _ => format!(
            "the owner '{name}' was deleted, or is neither an administrator nor a policymaker of this virtual host"
        ),
    })
}
