//! The responses of health probes and of RabbitMQ's health checks. Their content determines their status code.

use super::broker::Listener;
use crate::openapi::{Operation, Output};
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use fairlead_api::ErrorBody;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use std::sync::Arc;

/// The result of a probe.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Health {
    /// `ok`, `degraded` or `not ready`.
    pub(crate) status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reasons: Option<Vec<Trouble>>,
}

/// A reason why some or all clients cannot be served.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Trouble {
    pub(crate) reason: &'static str,
    pub(crate) detail: String,
}

impl Health {
    pub(crate) const ALIVE: Health = Health { status: "ok", reasons: None };
    pub(crate) const NOT_READY: &str = "not ready";
}

impl IntoResponse for Health {
    fn into_response(self) -> Response {
        let status =
            if self.status == Health::NOT_READY { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
        (status, Json(self)).into_response()
    }
}

impl Output for Health {
    fn describe(operation: &mut Operation<'_>) {
        operation.json_response::<Health>(StatusCode::OK);
        operation.json_response::<Health>(StatusCode::SERVICE_UNAVAILABLE);
    }
}

/// The result of a health check.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Check {
    pub(crate) status: CheckStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protocol: Option<String>,
    /// The port or protocol that has no listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) missing: Option<Missing>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ports: Option<Vec<u16>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protocols: Option<Vec<&'static str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) alarms: Option<Vec<Alarm>>,
    /// The listeners whose certificates expire within the given time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expired: Option<Vec<Listener>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum CheckStatus {
    Ok,
    Failed,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub(crate) enum Missing {
    Port(u16),
    Protocol(String),
}

/// A resource that a node is short of.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Alarm {
    pub(crate) node: Arc<str>,
    pub(crate) resource: &'static str,
}

impl Check {
    pub(crate) fn passed() -> Check {
        Check {
            status: CheckStatus::Ok,
            reason: None,
            port: None,
            protocol: None,
            missing: None,
            ports: None,
            protocols: None,
            alarms: None,
            expired: None,
        }
    }

    pub(crate) fn failed(reason: &str) -> Check {
        Check { status: CheckStatus::Failed, reason: Some(reason.to_owned()), ..Check::passed() }
    }
}

impl IntoResponse for Check {
    fn into_response(self) -> Response {
        let status = match self.status {
            CheckStatus::Ok => StatusCode::OK,
            CheckStatus::Failed => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, Json(self)).into_response()
    }
}

impl Output for Check {
    fn describe(operation: &mut Operation<'_>) {
        operation.json_response::<Check>(StatusCode::OK);
        // The request can also fail before the check runs, for example during recovery.
        let either = [operation.schemas.response::<Check>(), operation.schemas.response::<ErrorBody>()];
        operation.response(StatusCode::SERVICE_UNAVAILABLE, "application/json", &json!({ "anyOf": either }));
    }
}
