//! `fairlead ctl doctor`.

use super::{Call, rows_of};
use crate::api::{CtlError, segment};
use crate::escape::is_invisible;
use serde_json::Value;

/// Prints the findings. The command succeeds only if the broker knows that there are none.
pub(super) fn run(call: &Call<'_>, vhost: Option<&str>) -> Result<String, CtlError> {
    let path = vhost.map_or_else(|| "findings".to_owned(), |vhost| format!("findings/{}", segment(vhost)));
    // This comes first, so that a round between the two requests cannot make an early, empty list look final.
    let overview = call.api.get("overview?columns=findings_pending_seconds")?;
    let answer = call.api.get(&path)?;
    let findings = rows_of(&answer);
    if findings.is_empty() {
        let output = call.done(&answer, &without_findings(&overview));
        if pending_seconds(&overview) == 0 {
            return Ok(output);
        }
        return Err(CtlError::Unmet { output, reason: "the broker's health is not known yet".to_owned() });
    }
    let output = if call.json {
        format!("{answer:#}\n")
    } else {
        findings.iter().map(describe).collect::<Vec<_>>().join("\n")
    };
    Err(CtlError::Unmet { output, reason: format!("problems found: {}", findings.len()) })
}

fn pending_seconds(overview: &Value) -> u64 {
    overview["findings_pending_seconds"].as_u64().unwrap_or(0)
}

/// What an empty list of findings means.
pub(super) fn without_findings(overview: &Value) -> String {
    match pending_seconds(overview) {
        0 => "No problems found.".to_owned(),
        seconds => format!(
            "Not known yet: the broker has just started, and needs {seconds} s more to judge its queues."
        ),
    }
}

/// A name with a line break in it must not look like another finding.
pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().replace(|it: char| it.is_control() || is_invisible(it), "?")
}

pub(super) fn describe_object(object: &Value) -> String {
    let place = if object["vhost"].is_string() && object["kind"] != "vhost" {
        format!(" in virtual host '{}'", text(&object["vhost"]))
    } else {
        String::new()
    };
    format!("{} '{}'{place}", text(&object["kind"]), text(&object["name"]))
}

fn describe(finding: &Value) -> String {
    let count = finding["evidence"]["messages"]
        .as_u64()
        .map(|count| format!(" Affected messages: {count}."))
        .unwrap_or_default();
    let mut lines = vec![
        format!("{}: {}", text(&finding["severity"]), describe_object(&finding["object"])),
        format!("  {}{count}", text(&finding["summary"])),
    ];
    lines.extend(rows_of(&finding["related"]).iter().map(|queue| format!("  - {}", describe_object(queue))));
    lines.push(format!("  {}\n", text(&finding["action"])));
    lines.join("\n")
}
