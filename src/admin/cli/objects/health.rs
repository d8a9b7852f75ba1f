//! `fairlead ctl health`.

use super::Call;
use crate::api::CtlError;
use clap::Args;
use serde_json::json;
use ureq::http::StatusCode;

#[derive(Args, Debug)]
pub struct Health {
    /// Fail if the broker's certificate expires within this many days
    #[arg(long, value_name = "DAYS", default_value_t = 0)]
    certificate_days: u32,
}

impl Health {
    pub(super) fn run(&self, call: &Call<'_>) -> Result<String, CtlError> {
        let within = format!("/{}/days", self.certificate_days);
        let (mut rows, mut failed) = (Vec::new(), Vec::new());
        for (check, rest) in [
            ("alarms", ""),
            ("virtual-hosts", ""),
            ("protocol-listener", "/amqp"),
            ("certificate-expiration", &within),
        ] {
            rows.push(match call.api.get(&format!("health/checks/{check}{rest}")) {
                Ok(_) => json!({ "check": check, "status": "ok" }),
                Err(CtlError::Refused { status: StatusCode::SERVICE_UNAVAILABLE, reason, .. }) => {
                    failed.push(check);
                    json!({ "check": check, "status": "failed", "reason": reason })
                }
                Err(other) => return Err(other),
            });
        }
        let output = call.table(&["check", "status", "reason"], &rows.into());
        if failed.is_empty() {
            return Ok(output);
        }
        Err(CtlError::Unmet { output, reason: format!("checks have failed: {}", failed.join(", ")) })
    }
}
