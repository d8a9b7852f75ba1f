//! `/api/policies`: limits and alternate exchanges for all queues and exchanges whose name matches a pattern.

use super::changes;
use super::fields::Fields;
use crate::AppState;
use crate::access::{PolicyAdministrator, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::Paging;
use axum::Json;
use axum::extract::{Path, Query, State};
use axum::response::IntoResponse;
use fairlead_arguments::compatibility::Place;
use fairlead_arguments::{OVERFLOWS, QUEUE_ARGUMENTS, Values, is_kept_as_given, policy_range};
use fairlead_engine::administration::{Command, PolicyReport};
use fairlead_kernel::settings::{Limits, QueueSettings};
use fairlead_kernel::topology::{AppliesTo, PolicyDefinition, PolicyKind};
use serde_json::{Map, Value, json};

const ALTERNATE: &str = "alternate-exchange";
/// The keys of operator policies: numbers, of which the lower one wins.
const OPERATOR_KEYS: [&str; 5] =
    ["max-length", "max-length-bytes", "message-ttl", "expires", "delivery-limit"];

fn word_of<T: PartialEq>(words: &[(&'static str, T)], wanted: &T) -> Option<&'static str> {
    words.iter().find(|(_, one)| one == wanted).map(|(word, _)| *word)
}

pub(crate) fn policy(report: &PolicyReport) -> Value {
    let policy = &report.definition;
    json!({
        "vhost": &*report.vhost,
        "name": policy.name,
        "pattern": policy.pattern,
        "apply-to": word_of(&AppliesTo::NAMES, &policy.applies_to),
        "definition": definition(policy),
        "priority": policy.priority,
    })
}

/// The keys of a definition that are set.
pub(super) fn definition(policy: &PolicyDefinition) -> Value {
    let Limits {
        max_messages,
        max_bytes,
        overflow,
        message_ttl,
        expires,
        dead_letter_exchange,
        dead_letter_key,
        delivery_limit,
        consumer_timeout,
        // These are in `other_keys`.
        dead_letters_at_least_once: _,
        requeue_at_tail: _,
    } = &policy.limits;
    let keys = [
        ("max-length", json!(max_messages)),
        ("max-length-bytes", json!(max_bytes)),
        ("overflow", json!(overflow.as_ref().and_then(|overflow| word_of(&OVERFLOWS, overflow)))),
        ("message-ttl", json!(message_ttl)),
        ("expires", json!(expires)),
        ("dead-letter-exchange", json!(dead_letter_exchange)),
        ("dead-letter-routing-key", json!(dead_letter_key)),
        ("delivery-limit", json!(delivery_limit)),
        ("consumer-timeout", json!(consumer_timeout)),
        (ALTERNATE, json!(policy.alternate)),
    ];
    let said = keys.into_iter().filter(|(_, value)| !value.is_null());
    let others = policy.other_keys.iter().map(|(key, value)| (key.clone(), crate::to_json::value(value)));
    Value::Object(said.map(|(key, value)| (key.to_owned(), value)).chain(others).collect::<Map<_, _>>())
}

/// Lists all policies, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    let policies = visible.of(state.administration.policies(), |report| &report.vhost);
    paging.answer(&policies, |report| &report.definition.name, policy)
}

/// Shows one policy.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer {
    show(&state, &state.administration.policies(), vhost, name)
}

/// Answers with one of these policies.
pub(crate) fn show(state: &AppState, policies: &[PolicyReport], vhost: String, name: String) -> Answer {
    check_vhost(state, &vhost)?;
    let found = policies.iter().find(|one| *one.vhost == *vhost && one.definition.name == name);
    found.map(|found| Json(policy(found)).into_response()).ok_or(Fault::NoPolicy { vhost, name })
}

/// Creates or replaces a policy.
pub(crate) async fn put(
    State(state): State<AppState>,
    PolicyAdministrator(by): PolicyAdministrator,
    Path((vhost, name)): Path<(String, String)>,
    fields: Fields,
) -> Answer {
    let policy = read(PolicyKind::Regular, name, &fields)?;
    changes::put(&state, Command::PutPolicy { vhost, policy }, by).await
}

/// Deletes a policy.
pub(crate) async fn delete(
    State(state): State<AppState>,
    PolicyAdministrator(by): PolicyAdministrator,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer {
    changes::delete(&state, Command::DeletePolicy { vhost, name }, by).await
}

/// Reads a policy, and refuses unknown keys.
pub(crate) fn read(kind: PolicyKind, name: String, fields: &Fields) -> Result<PolicyDefinition, Fault> {
    if let Some(unknown) = unknown_keys(kind, fields)?.first() {
        let known = known_keys(kind).collect::<Vec<_>>().join(", ");
        let what = if Place::PolicyKey.treatment(unknown).is_some() { "unsupported" } else { "unknown" };
        return Err(Fault::Body(format!(
            "definition has the {what} key {unknown:?}, expected some of {known}"
        )));
    }
    checked(read_known(kind, name, fields)?)
}

fn known_keys(kind: PolicyKind) -> impl Iterator<Item = &'static str> {
    let all = QUEUE_ARGUMENTS.iter().filter_map(|argument| argument.policy_key).chain([ALTERNATE]);
    all.filter(move |key| kind == PolicyKind::Regular || OPERATOR_KEYS.contains(key))
}

/// The keys of a definition that neither work nor may be ignored.
pub(crate) fn unknown_keys(kind: PolicyKind, fields: &Fields) -> Result<Vec<String>, Fault> {
    let given = fields.object("definition")?;
    let unknown = given
        .names()
        .filter(|name| !known_keys(kind).any(|key| key == *name) && !Place::PolicyKey.is_inert(name));
    Ok(unknown.map(str::to_owned).collect())
}

/// Reads a policy by the keys that are known.
pub(crate) fn read_known(kind: PolicyKind, name: String, fields: &Fields) -> Result<PolicyDefinition, Fault> {
    let given = fields.object("definition")?;
    Ok(PolicyDefinition {
        name,
        pattern: fields.needed_text("pattern")?,
        applies_to: fields.choice("apply-to", &AppliesTo::NAMES)?.unwrap_or_default(),
        priority: fields.integer("priority", i32::MIN.into(), i32::MAX.into())?.unwrap_or(0) as i32,
        limits: limits(kind, &given)?,
        other_keys: other_keys(kind, &given)?,
        alternate: given.text(ALTERNATE)?.filter(|_| kind == PolicyKind::Regular),
    })
}

/// Refuses a policy that has no keys, or some that could never apply.
fn checked(policy: PolicyDefinition) -> Result<PolicyDefinition, Fault> {
    let for_queues = policy.limits != Limits::default();
    let contradiction = if !for_queues && policy.alternate.is_none() && policy.other_keys.is_empty() {
        "definition is empty, expected at least one key"
    } else if policy.alternate.is_some() && !policy.applies_to.has_exchanges() {
        "definition has alternate-exchange, which is for exchanges, but apply-to is queues"
    } else if for_queues && policy.applies_to == AppliesTo::Exchanges {
        "definition has keys for queues, but apply-to is exchanges"
    } else {
        return Ok(policy);
    };
    Err(Fault::Body(contradiction.to_owned()))
}

fn limits(kind: PolicyKind, given: &Fields) -> Result<Limits, Fault> {
    let mut queue = QueueSettings::default();
    for argument in &QUEUE_ARGUMENTS {
        if let Some(key) = known_keys(kind).find(|key| Some(*key) == argument.policy_key) {
            limit(given, key, argument.values, &mut queue)?;
        }
    }
    Ok(queue.limits)
}

/// The keys that are stored as they were given: see [`PolicyDefinition::other_keys`].
fn other_keys(kind: PolicyKind, given: &Fields) -> Result<Vec<(String, fairlead_kernel::Value)>, Fault> {
    let is_kept = |name: &&str| {
        let is_no_limit = given.integer(name, -1, -1).is_ok();
        let is_known = known_keys(kind).any(|key| key == *name);
        !given.json(name).is_null()
            && (Place::PolicyKey.is_inert(name)
                || is_known && (is_kept_as_given(name) || *name == "delivery-limit" && is_no_limit))
    };
    given.names().filter(is_kept).map(|name| Ok((name.to_owned(), given.value(name)?))).collect()
}

fn limit(given: &Fields, key: &str, values: Values, queue: &mut QueueSettings) -> Result<(), Fault> {
    match values {
        Values::Number(least, most, set) => {
            let range = policy_range(least, most);
            let number = given.integer(key, *range.start(), *range.end())?;
            // A limit of -1 is none.
            number
                .and_then(|number| u64::try_from(number).ok())
                .into_iter()
                .for_each(|number| set(queue, number));
        }
        Values::Text(set) | Values::Name(set) => {
            given.text(key)?.into_iter().for_each(|text| set(queue, text));
        }
        Values::Flag(set) => set(queue, given.flag(key)?),
        Values::Word(words, set) => {
            let words: Vec<(&str, usize)> = words.iter().copied().zip(0..).collect();
            given.choice(key, &words)?.into_iter().for_each(|word| set(queue, word));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(body: &Value) -> Result<PolicyDefinition, String> {
        let fields = Fields::parse(body.to_string().as_bytes()).unwrap();
        read(PolicyKind::Regular, "p".to_owned(), &fields).map_err(|fault| fault.to_string())
    }

    #[test]
    fn a_policy_comes_back_as_it_was_given() {
        let given = json!({
            "pattern": "^a", "apply-to": "all", "priority": 3,
            "definition": {
                "max-length": 5, "max-length-bytes": 6, "overflow": "reject-publish", "message-ttl": 7, "expires": 8,
                "dead-letter-exchange": "", "dead-letter-routing-key": "k", "delivery-limit": 9,
                "consumer-timeout": 10,
                "alternate-exchange": "x",
            },
        });
        let definition = parsed(&given).unwrap();
        let shown = policy(&PolicyReport { vhost: "/".into(), definition, of_configuration: false });
        for field in ["pattern", "apply-to", "priority", "definition"] {
            assert_eq!(shown[field], given[field]);
        }
    }

    #[test]
    fn a_definition_that_could_do_nothing_is_refused() {
        for (apply_to, definition, expected) in [
            ("all", json!({}), "definition is empty"),
            ("all", json!({ "max-lenght": 1 }), "the unknown key \"max-lenght\""),
            ("queues", json!({ "alternate-exchange": "x" }), "apply-to is queues"),
            ("exchanges", json!({ "max-length": 1 }), "apply-to is exchanges"),
            (
                "streams",
                json!({ "max-length": 1 }),
                "apply-to is \"streams\", expected one of queues, exchanges, all",
            ),
            ("all", json!({ "expires": 0 }), "expires is 0, expected a whole number from 1"),
        ] {
            let fault = parsed(&json!({ "pattern": "", "apply-to": apply_to, "definition": definition }));
            let fault = fault.unwrap_err();
            assert!(fault.contains(expected), "{fault}");
        }
    }
}
