//! `/api/policies`: limits and alternate exchanges for all queues and exchanges whose name matches a pattern.

use super::changes::Stored;
use super::fields::{Body, Fields, FromFields, wrong};
use crate::AppState;
use crate::access::{By, Visible};
use crate::answers::{Answer, Fault};
use crate::api::check_vhost;
use crate::api::pages::{List, Paging};
use crate::model::policies::{ALTERNATE, Policy};
use crate::preview::{Mode, OrPreview};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::NoContent;
use fairlead_arguments::compatibility::Place;
use fairlead_bridge::definition::federation::POLICY_KEYS;
use fairlead_engine::administration::{self, Command, PolicyReport, Replaces};
use fairlead_kernel::settings::{Limits, SETTINGS, Setting, ValueSource};
use fairlead_kernel::topology::{AppliesTo, PolicyDefinition, PolicyKind};
use schemars::JsonSchema;

/// A policy for the queues and exchanges whose names contain a match of `pattern`.
#[derive(JsonSchema)]
pub(crate) struct NewPolicy {
    /// A regular expression.
    pattern: String,
    #[serde(rename = "apply-to", default)]
    #[schemars(schema_with = "crate::model::policies::apply_to_schema")]
    apply_to: Option<AppliesTo>,
    #[serde(default)]
    priority: i32,
    // The valid keys depend on the kind of the policy.
    #[schemars(with = "crate::model::policies::PolicyDefinition")]
    definition: Fields,
}

impl FromFields for NewPolicy {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        Ok(NewPolicy {
            definition: fields.object("definition")?,
            pattern: fields.needed_text("pattern")?,
            apply_to: fields.choice("apply-to", &AppliesTo::NAMES)?,
            priority: fields.integer("priority", i32::MIN.into(), i32::MAX.into())?.unwrap_or(0) as i32,
        })
    }
}

impl NewPolicy {
    /// Converts the keys that are known for this kind of policy, and ignores the others.
    pub(crate) fn with_known_keys(self, kind: PolicyKind, name: String) -> Result<PolicyDefinition, Fault> {
        let mut policy = PolicyDefinition {
            name,
            pattern: self.pattern,
            applies_to: self.apply_to.unwrap_or_default(),
            priority: self.priority,
            alternate: self.definition.text(ALTERNATE)?.filter(|_| kind == PolicyKind::Regular),
            ..PolicyDefinition::default()
        };
        let given = &self.definition;
        for key in given.names().filter(|key| !given.json(key).is_null()) {
            if let Some(setting) = Setting::of_policy_key(key).filter(|it| is_allowed(it, kind)) {
                let invalid = |_| wrong(key, given.json(key), &setting.values.expected(ValueSource::Policy));
                policy.set(setting, given.value(key)?).map_err(invalid)?;
            } else if is_stored_as_given(key) {
                policy.other_keys.push((key.to_owned(), given.value(key)?));
            }
        }
        Ok(policy)
    }
}

/// Lists all policies, or those of one virtual host.
pub(crate) async fn all(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<List<Policy>> {
    let policies = visible.of(state.administration.policies(), |report| &report.vhost);
    paging.list(&policies, |report| &report.definition.name, Policy::new)
}

/// Shows one policy.
pub(crate) async fn one(
    State(state): State<AppState>,
    Path((vhost, name)): Path<(String, String)>,
) -> Answer<Json<Policy>> {
    show(&state, &state.administration.policies(), vhost, name)
}

/// Answers with one of these policies.
pub(crate) fn show(
    state: &AppState,
    policies: &[PolicyReport],
    vhost: String,
    name: String,
) -> Answer<Json<Policy>> {
    check_vhost(state, &vhost)?;
    let found = policies.iter().find(|one| *one.vhost == *vhost && one.definition.name == name);
    found.map(|found| Json(Policy::new(found))).ok_or(Fault::NoPolicy { vhost, name })
}

/// Creates or replaces a policy.
pub(crate) async fn put(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, name)): Path<(String, String)>,
    mode: Mode,
    body: Body<NewPolicy>,
) -> Answer<OrPreview<Stored>> {
    let replaces = replaced(&state.administration.policies(), (&vhost, &name), body.fields())?;
    let policy = read(PolicyKind::Regular, name, body)?;
    mode.put(&state, Command::PutPolicy { vhost, policy, replaces }, by).await
}

/// Deletes a policy.
pub(crate) async fn delete(
    State(state): State<AppState>,
    By(by): By,
    Path((vhost, name)): Path<(String, String)>,
    mode: Mode,
) -> Answer<OrPreview<NoContent>> {
    mode.apply(&state, Command::DeletePolicy { vhost, name }, by).await
}

/// Reads the field `replaces`, which has a policy as `GET` has shown it, or an empty object for no policy.
pub(crate) fn replaced(
    policies: &[PolicyReport],
    (vhost, name): (&str, &str),
    fields: &Fields,
) -> Result<Replaces, Fault> {
    let expected = fields.json("replaces");
    if expected.is_null() {
        return Ok(Replaces::Anything);
    }
    if fields.object("replaces")?.names().next().is_none() {
        return Ok(Replaces::Nothing);
    }
    let found = policies.iter().find(|one| *one.vhost == *vhost && one.definition.name == name);
    // The engine compares again when it makes the change.
    found
        .filter(|found| serde_json::json!(Policy::new(found)) == *expected)
        .map(|found| Replaces::Policy(Box::new(found.definition.clone())))
        .ok_or_else(|| Fault::Command(administration::Fault::PolicyChanged(name.to_owned())))
}

/// Reads a policy, and refuses unknown keys.
pub(crate) fn read(kind: PolicyKind, name: String, body: Body<NewPolicy>) -> Result<PolicyDefinition, Fault> {
    if let Some(unknown) = unknown_keys(kind, body.fields())?.first() {
        let known = known_keys(kind).collect::<Vec<_>>().join(", ");
        let what = if Place::PolicyKey.treatment(unknown).is_some() { "unsupported" } else { "unknown" };
        return Err(Fault::Body(format!(
            "definition has the {what} key {unknown:?}, expected one of {known}"
        )));
    }
    checked(body.parse()?.with_known_keys(kind, name)?)
}

fn known_keys(kind: PolicyKind) -> impl Iterator<Item = &'static str> {
    let of_queues = SETTINGS.iter().filter(move |it| is_allowed(it, kind)).filter_map(Setting::policy_key);
    of_queues.chain([ALTERNATE].into_iter().chain(POLICY_KEYS).filter(move |_| kind == PolicyKind::Regular))
}

fn is_allowed(setting: &Setting, kind: PolicyKind) -> bool {
    kind == PolicyKind::Regular || setting.is_for_operators
}

/// Operator policies accept the federation keys too, as they did before these had an effect in regular policies.
fn is_stored_as_given(key: &str) -> bool {
    Place::PolicyKey.is_inert(key) || POLICY_KEYS.contains(&key)
}

/// The keys of a definition that neither work nor may be ignored.
pub(crate) fn unknown_keys(kind: PolicyKind, fields: &Fields) -> Result<Vec<String>, Fault> {
    let given = fields.object("definition")?;
    let unknown =
        given.names().filter(|name| !known_keys(kind).any(|key| key == *name) && !is_stored_as_given(name));
    Ok(unknown.map(str::to_owned).collect())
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parsed(body: &Value) -> Result<PolicyDefinition, String> {
        let fields = Fields::parse(body.to_string().as_bytes()).unwrap();
        read(PolicyKind::Regular, "p".to_owned(), Body::new(fields)).map_err(|fault| fault.to_string())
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
        let shown =
            json!(Policy::new(&PolicyReport { vhost: "/".into(), definition, of_configuration: false }));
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
                "topics",
                json!({ "max-length": 1 }),
                "apply-to is \"topics\", expected one of queues, exchanges, all",
            ),
            ("all", json!({ "expires": 0 }), "expires is 0, expected a whole number from 1"),
        ] {
            let fault = parsed(&json!({ "pattern": "", "apply-to": apply_to, "definition": definition }));
            let fault = fault.unwrap_err();
            assert!(fault.contains(expected), "{fault}");
        }
    }
}
