//! `fairlead ctl policies` and `operator-policies`, and `queues set-policy`.

use super::{Call, Confirmation, Filter, Kind, Named, Removal, object};
use crate::api::CtlError;
use clap::Subcommand;
use clap::builder::PossibleValuesParser;
use fairlead_kernel::topology::AppliesTo;
use serde_json::{Value, json};
use ureq::http::StatusCode;

/// Each round of concurrent updates has a winner, so this many can all succeed.
const ATTEMPTS: usize = 32;

#[derive(Debug, Subcommand)]
pub enum Policies {
    /// List policies
    List(Filter),
    /// Create or replace a policy
    Set {
        #[command(flatten)]
        policy: Named,
        /// A regular expression that selects queues and exchanges by name
        pattern: String,
        /// A JSON object, such as '{"max-length": 1000}'
        #[arg(value_parser = object)]
        definition: Value,
        /// The type of object that the policy applies to
        #[arg(long, default_value = "all", value_parser = PossibleValuesParser::new(AppliesTo::NAMES.map(|it| it.0)))]
        apply_to: String,
        /// If several policies match a name, the one with the highest priority applies
        #[arg(long, default_value_t = 0, allow_negative_numbers = true)]
        priority: i32,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Add or change keys of a policy, and keep its other keys
    Update {
        #[command(flatten)]
        policy: Named,
        /// A JSON object, such as '{"max-length": 1000}'; null removes a key
        #[arg(value_parser = object)]
        keys: Value,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Delete a policy
    Delete(Removal),
}

impl Policies {
    pub(super) fn run(&self, call: &Call<'_>, kind: Kind, thing: &str) -> Result<String, CtlError> {
        match self {
            Policies::List(filter) => call.list(kind, filter),
            Policies::Set { policy, pattern, definition, apply_to, priority, confirmation } => {
                let body = json!({
                    "pattern": pattern, "definition": definition, "apply-to": apply_to, "priority": priority,
                });
                confirmation.put(call, &policy.path(kind), &body, &policy.words(thing))
            }
            Policies::Update { policy, keys, confirmation } => {
                let path = policy.path(kind);
                repeat_if_outdated(|| {
                    let current = call.api.get(&path)?;
                    confirmation.put(call, &path, &with_keys(&current, keys, &current), &policy.words(thing))
                })
            }
            Policies::Delete(policy) => policy.delete(call, kind, thing),
        }
    }
}

/// Repeats an update whose policy another client has changed since it was read.
fn repeat_if_outdated(update: impl Fn() -> Result<String, CtlError>) -> Result<String, CtlError> {
    for _ in 1..ATTEMPTS {
        match update() {
            Err(CtlError::Refused { status: StatusCode::PRECONDITION_FAILED, .. }) => {}
            result => return result,
        }
    }
    update()
}

/// The body that sets a policy with these keys added, if its name still has the policy `replaces`. A null value removes
/// its key.
fn with_keys(policy: &Value, keys: &Value, replaces: &Value) -> Value {
    let mut definition = policy["definition"].as_object().cloned().unwrap_or_default();
    definition.extend(keys.as_object().cloned().unwrap_or_default());
    definition.retain(|_, value| !value.is_null());
    json!({
        "pattern": policy["pattern"], "apply-to": policy["apply-to"], "priority": policy["priority"],
        "definition": definition, "replaces": replaces,
    })
}

/// Adds keys to the policy of one queue. If that policy may match other queues, the queue gets a copy with a higher
/// priority, because a new limit must not remove the messages of a queue that the user has not named.
pub(super) fn set_for_queue(
    call: &Call<'_>,
    queue: &Named,
    keys: &Value,
    confirmation: &Confirmation,
) -> Result<String, CtlError> {
    repeat_if_outdated(|| try_to_set_for_queue(call, queue, keys, confirmation))
}

fn try_to_set_for_queue(
    call: &Call<'_>,
    queue: &Named,
    keys: &Value,
    confirmation: &Confirmation,
) -> Result<String, CtlError> {
    let named = |name: &str| Named { name: name.to_owned(), vhost: queue.vhost.clone() };
    // This is read first. If another client creates it after that, the queue has it by the time that the change fails.
    let new = unused_name(call, queue)?;
    let applied = call.api.get(&format!("{}?columns=policy", queue.path(Kind::Queues)))?;
    let applied = applied["policy"].as_str().map(named);
    let mut policy = match &applied {
        Some(applied) => call.api.get(&applied.path(Kind::Policies))?,
        None => json!({}),
    };
    // A hyphen needs no escape outside a character class, and users do not write one.
    let pattern = format!("^{}$", regex::escape(&queue.name).replace("\\-", "-"));
    if let Some(own) = applied.as_ref().filter(|_| policy["pattern"] == pattern) {
        return confirmation.put(
            call,
            &own.path(Kind::Policies),
            &with_keys(&policy, keys, &policy),
            &own.words("policy"),
        );
    }
    let mut what = new.words("policy");
    policy["priority"] = policy["priority"].as_i64().map_or(0, |priority| priority + 1).into();
    (policy["pattern"], policy["apply-to"]) = (pattern.into(), "queues".into());
    policy["definition"]["alternate-exchange"] = Value::Null;
    if let Some(shared) = applied {
        what = format!("{what}, with a copy of the keys of policy {:?}", shared.name);
    }
    confirmation.put(call, &new.path(Kind::Policies), &with_keys(&policy, keys, &json!({})), &what)
}

/// The name for a new policy of a queue: the queue's name, with a number if a policy has that name already.
fn unused_name(call: &Call<'_>, queue: &Named) -> Result<Named, CtlError> {
    let mut candidate = Named { name: queue.name.clone(), vhost: queue.vhost.clone() };
    for number in 2_u32.. {
        match call.api.get(&candidate.path(Kind::Policies)) {
            Err(CtlError::Refused { status: StatusCode::NOT_FOUND, .. }) => break,
            result => result?,
        };
        candidate.name = format!("{}-{number}", queue.name);
    }
    Ok(candidate)
}
