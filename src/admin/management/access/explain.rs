//! `/api/permissions/VHOST/USER/check`: shows which rule allows or denies an action of a user's AMQP clients.

use crate::AppState;
use crate::answers::{Answer, Fault};
use crate::api::fields::{Body, Fields, FromFields};
use crate::api::{check_vhost, users};
use crate::openapi::schemas::one_of;
use axum::Json;
use axum::extract::{Path, State};
use fairlead_engine::access::Decision;
use fairlead_engine::auth::needs::Right;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;

/// The limit of AMQP for names and routing keys.
const MAX_NAME_BYTES: usize = 255;

/// An action to check.
#[derive(JsonSchema)]
pub(crate) struct PermissionQuery {
    #[schemars(schema_with = "action_schema")]
    action: Right,
    /// The name of a queue or an exchange, which need not exist. An empty name is the default exchange.
    name: String,
    /// The routing key or binding key, for topic permissions.
    routing_key: Option<String>,
}

fn action_schema(_: &mut SchemaGenerator) -> Schema {
    one_of(Right::ALL.map(Right::name))
}

impl FromFields for PermissionQuery {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let missing = || Fault::Body("action is missing, expected configure, write or read".to_owned());
        let action = fields.choice("action", &Right::ALL.map(|it| (it.name(), it)))?.ok_or_else(missing)?;
        let (name, routing_key) = (fields.needed_text("name")?, fields.text("routing_key")?);
        for (field, bytes) in
            [("name", name.len()), ("routing_key", routing_key.as_ref().map_or(0, String::len))]
        {
            if bytes > MAX_NAME_BYTES {
                return Err(Fault::Body(format!(
                    "{field} is {bytes} bytes long, expected at most {MAX_NAME_BYTES}"
                )));
            }
        }
        Ok(PermissionQuery { action, name, routing_key })
    }
}

/// Whether an action is allowed, and why.
#[derive(Serialize, JsonSchema)]
pub(crate) struct PermissionCheck {
    allowed: bool,
    /// The deciding pattern, or null if the user has no permission entry in the virtual host.
    rule: Option<String>,
    explanation: String,
}

pub(crate) async fn check(
    State(state): State<AppState>,
    Path((vhost, user)): Path<(String, String)>,
    body: Body<PermissionQuery>,
) -> Answer<Json<PermissionCheck>> {
    check_vhost(&state, &vhost)?;
    let PermissionQuery { action, name, routing_key } = body.parse()?;
    users::find(&state, &user)?;
    let need = routing_key.as_ref().map_or(action.exchange(&name), |key| action.topic(&name, key));
    let (action, name, key) = (action.name(), need.name, need.key.unwrap_or_default());
    let verb = |allowed| if allowed { "matches" } else { "does not match" };
    let (allowed, rule, explanation) = match state.administration.explain_permission(&user, &vhost, need) {
        Decision::NoPermissions => {
            (false, None, format!("User '{user}' has no permissions in virtual host '{vhost}'."))
        }
        Decision::Unrestricted => {
            (true, None, format!("User '{user}' is not restricted by a permission entry."))
        }
        Decision::ByName(allowed, rule) if rule.is_empty() => {
            (allowed, Some(rule), format!("The {action} pattern is empty, which allows nothing."))
        }
        Decision::ByName(allowed, rule) => {
            (allowed, Some(rule), format!("The name '{name}' {} the {action} pattern.", verb(allowed)))
        }
        Decision::ByKey(allowed, rule) => {
            let pattern = format!("the {action} pattern of the topic permission for '{name}'");
            (allowed, Some(rule), format!("The routing key '{key}' {} {pattern}.", verb(allowed)))
        }
    };
    Ok(Json(PermissionCheck { allowed, rule, explanation }))
}
