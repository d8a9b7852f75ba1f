//! Policies and parameters.

use super::Table;
use crate::openapi::schemas::one_of;
use crate::to_json;
use fairlead_engine::administration::PolicyReport;
use fairlead_kernel::settings::{Role, SETTINGS, Setting, Values};
use fairlead_kernel::topology::{self, AppliesTo};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Serialize;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::sync::Arc;

/// The only policy key that applies to exchanges.
pub(crate) const ALTERNATE: &str = "alternate-exchange";

fn word_of<T: PartialEq>(words: &[(&'static str, T)], wanted: &T) -> Option<&'static str> {
    words.iter().find(|(_, one)| one == wanted).map(|(word, _)| *word)
}

pub(crate) fn apply_to_schema(_: &mut SchemaGenerator) -> Schema {
    one_of(AppliesTo::NAMES.map(|(name, _)| name))
}

/// A policy or an operator policy.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Policy {
    /// Omitted in the definitions of a single virtual host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vhost: Option<Arc<str>>,
    pub(crate) name: String,
    pub(crate) pattern: String,
    #[serde(rename = "apply-to")]
    #[schemars(schema_with = "apply_to_schema")]
    pub(crate) apply_to: &'static str,
    pub(crate) definition: PolicyDefinition,
    pub(crate) priority: i32,
    /// Whether a configuration file or the API has set the policy. Omitted in definitions.
    #[schemars(extend("enum" = ["file", "api"]))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<&'static str>,
}

impl Policy {
    pub(crate) fn new(report: &PolicyReport) -> Policy {
        let policy = &report.definition;
        Policy {
            vhost: Some(Arc::clone(&report.vhost)),
            name: policy.name.clone(),
            pattern: policy.pattern.clone(),
            apply_to: word_of(&AppliesTo::NAMES, &policy.applies_to).unwrap_or_default(),
            definition: PolicyDefinition::new(policy),
            priority: policy.priority,
            source: Some(if report.of_configuration { "file" } else { "api" }),
        }
    }
}

/// The keys that a policy sets. This is a map because some of RabbitMQ's keys are stored without being interpreted.
#[derive(Clone, Default, Serialize)]
pub(crate) struct PolicyDefinition(Arc<Table>);

impl PolicyDefinition {
    pub(crate) fn new(policy: &topology::PolicyDefinition) -> PolicyDefinition {
        let limits = policy.limits.keys().map(|(key, value)| (key.to_owned(), to_json::value(&value)));
        let set = limits.chain(policy.alternate.iter().map(|name| (ALTERNATE.to_owned(), json!(name))));
        let others = policy.other_keys.iter().map(|(key, value)| (key.clone(), to_json::value(value)));
        PolicyDefinition(Arc::new(set.chain(others).collect()))
    }

    /// Removes the settings that a queue with this role ignores.
    pub(crate) fn for_role(mut self, role: Role) -> PolicyDefinition {
        let applies = |key: &String| Setting::of_policy_key(key).is_none_or(|it| it.applies_to(role));
        if !self.0.keys().all(applies) {
            Arc::make_mut(&mut self.0).retain(|key, _| applies(key));
        }
        self
    }

    /// Combines the keys of a policy and an operator policy. A key that both have is a limit, and the lower value applies.
    pub(crate) fn capped_by(&self, operator: &PolicyDefinition) -> PolicyDefinition {
        // A limit of -1 means no limit.
        let limit = |value: &Value| value.as_f64().filter(|it| *it >= 0.0).unwrap_or(f64::MAX);
        let mut keys = Table::clone(&self.0);
        for (key, cap) in operator.0.iter() {
            if keys.get(key).is_none_or(|value| limit(cap) < limit(value)) {
                keys.insert(key.clone(), cap.clone());
            }
        }
        PolicyDefinition(Arc::new(keys))
    }
}

impl JsonSchema for PolicyDefinition {
    fn schema_name() -> Cow<'static, str> {
        "PolicyDefinition".into()
    }

    /// Uses the table that validates the keys.
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut keys = json!({ ALTERNATE: generator.subschema_for::<String>() });
        for setting in SETTINGS {
            let Some(key) = setting.policy_key() else { continue };
            keys[key] = match setting.values {
                Values::Number(..) => generator.subschema_for::<i64>(),
                Values::Rate => generator.subschema_for::<f64>(),
                Values::Flag => generator.subschema_for::<bool>(),
                Values::Names => json_schema!({ "anyOf": [{ "type": "string" }, generator.subschema_for::<Vec<String>>()] }),
Values::Age | Values::Text | Values::Name | Values::Word(..) => {
                    generator.subschema_for::<String>()
                }
            }
            .to_value();
        }
        let description = "The settings of a policy. Times are in milliseconds.";
        json_schema!({ "type": "object", "description": description, "properties": keys })
    }
}

/// A parameter. A global parameter has no `component` and no `vhost`.
#[derive(Clone, Serialize, JsonSchema)]
pub(crate) struct Parameter {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) component: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vhost: Option<Arc<str>>,
    pub(crate) name: String,
    /// Any JSON value.
    pub(crate) value: Value,
}
