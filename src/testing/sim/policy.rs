//! A fixed policy in the broker's settings, from which one queue gets its dead-letter exchange. The model
//! treats that exchange as part of the queue's declaration.

use fairlead_engine::DeclaredHost;
use fairlead_kernel::settings::{Limits, QueueSettings};
use fairlead_kernel::topology::PolicyDefinition;

/// The queue that it is for.
pub const POLICED: &str = "q4";
/// Where that queue's dead letters go.
pub const POLICY_LEADS_TO: &str = "zdead";

/// What the broker's settings declare.
#[must_use]
pub fn host() -> DeclaredHost {
    let limits = Limits {
        dead_letter_exchange: Some(String::new()),
        dead_letter_key: Some(POLICY_LEADS_TO.to_owned()),
        ..Limits::default()
    };
    let policy = PolicyDefinition {
        name: "dead letters".to_owned(),
        pattern: format!("^{POLICED}$"),
        limits,
        ..PolicyDefinition::default()
    };
    DeclaredHost { name: "/".to_owned(), policies: vec![policy], ..DeclaredHost::default() }
}

/// What a client declares: without what the policy adds.
#[must_use]
pub fn declared(name: &str, settings: &QueueSettings) -> QueueSettings {
    let mut settings = settings.clone();
    if name == POLICED {
        settings.limits.dead_letter_exchange = None;
        settings.limits.dead_letter_key = None;
    }
    settings
}
