//! `fairlead ctl status` and `queues describe`: summaries for people. Scripts should use `--json`.

use super::doctor::{describe_object, text, without_findings};
use super::{Call, Kind, Named, rows_of};
use crate::api::CtlError;
use crate::table;
use serde_json::{Value, json};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The findings that `status` names, so that it fits on one screen.
const FINDINGS: usize = 5;
/// The rows of each table in the description of a queue.
const ROWS: usize = 20;

fn size(bytes: &Value) -> String {
    let bytes = bytes.as_u64().unwrap_or(0);
    match (bytes.checked_ilog2().unwrap_or(0) / 10).min(4) as usize {
        0 => format!("{bytes} B"),
        unit => format!(
            "{:.1} {}",
            bytes as f64 / (1_u64 << (10 * unit)) as f64,
            ["KiB", "MiB", "GiB", "TiB"][unit - 1]
        ),
    }
}

fn duration(milliseconds: u64) -> String {
    humantime::format_duration(Duration::from_secs(milliseconds / 1000)).to_string()
}

fn rates(object: &Value) -> String {
    let [published, delivered, acknowledged] = ["publish_details", "deliver_get_details", "ack_details"]
        .map(|name| object["message_stats"][name]["rate"].as_f64().unwrap_or(0.0));
    format!("{published:.1} published, {delivered:.1} delivered, {acknowledged:.1} acknowledged per second")
}

fn lengths(object: &Value) -> String {
    format!("{} ready, {} unacknowledged", object["messages_ready"], object["messages_unacknowledged"])
}

fn facts(lines: &[(&str, String)]) -> String {
    lines.iter().map(|(label, value)| format!("{label:<11}{value}")).collect::<Vec<_>>().join("\n") + "\n"
}

/// The state of the broker. Like `cluster status`, it succeeds whatever that state is.
pub(super) fn status(call: &Call<'_>) -> Result<String, CtlError> {
    let overview = call.api.get("overview")?;
    let findings = call.api.get(&format!("findings?page=1&page_size={FINDINGS}"))?;
    // The list of nodes needs the tag `monitoring`.
    let nodes = match call.api.get("nodes?columns=name,running") {
        Err(CtlError::Refused { status, .. }) if status.is_client_error() => json!([]),
        nodes => nodes?,
    };
    if call.json {
        return Ok(format!("{:#}\n", json!({ "overview": overview, "nodes": nodes, "findings": findings })));
    }
    let (totals, uptime) = (&overview["object_totals"], duration(overview["uptime"].as_u64().unwrap_or(0)));
    let alarm = |name: &str| if overview[name] == true { " (ALARM)" } else { "" };
    let [used, limit, free, least] =
        ["mem_used", "mem_limit", "disk_free", "disk_free_limit"].map(|name| size(&overview[name]));
    let mut lines = vec![
        (
            "Node",
            format!(
                "{}, version {}, up {uptime}",
                text(&overview["node"]),
                text(&overview["product_version"])
            ),
        ),
        ("Memory", format!("messages use {used}; publishers stop at {limit}{}", alarm("mem_alarm"))),
    ];
    if overview["disk_free"].is_u64() {
        lines.push(("Disk", format!("{free} free; publishers stop at {least}{}", alarm("disk_free_alarm"))));
    }
    if let nodes @ [_, _, ..] = rows_of(&nodes) {
        let running = nodes.iter().filter(|it| it["running"] == true).count();
        lines.push(("Cluster", format!("{running} of {} nodes are up", nodes.len())));
    }
    lines.extend([
        (
            "Objects",
            ["connections", "consumers", "queues"].map(|name| format!("{name}: {}", totals[name])).join(", "),
        ),
        ("Messages", lengths(&overview["queue_totals"])),
        ("Rates", rates(&overview)),
    ]);
    lines.push(match findings["total_count"].as_u64() {
        Some(0) => ("Problems", without_findings(&overview)),
        _ => ("Problems", format!("{}; `fairlead ctl doctor` explains them all", findings["total_count"])),
    });
    for it in rows_of(&findings["items"]) {
        lines.push((
            "",
            format!("{}: {}, {}", text(&it["severity"]), text(&it["code"]), describe_object(&it["object"])),
        ));
    }
    Ok(facts(&lines))
}

fn section(title: &str, columns: &[&str], rows: &Value) -> String {
    match rows.as_array().map_or(&[][..], Vec::as_slice) {
        [] => String::new(),
        rows if rows.len() <= ROWS => format!("\n{title}\n{}", table::render(columns, rows)),
        rows => format!(
            "\n{title} ({ROWS} of {}; --json has all)\n{}",
            rows.len(),
            table::render(columns, &rows[..ROWS])
        ),
    }
}

pub(super) fn queue(call: &Call<'_>, named: &Named) -> Result<String, CtlError> {
    let path = named.path(Kind::Queues);
    let queue = call.api.get(&format!("{path}?scope=cluster"))?;
    let bindings = call.api.get(&format!("{path}/bindings"))?;
    if call.json {
        return Ok(format!("{:#}\n", json!({ "queue": queue, "bindings": bindings })));
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as u64);
    let [name, kind, state, node] = ["name", "type", "state", "node"].map(|field| text(&queue[field]));
    let mut lines = vec![
        ("Queue", format!("{name} ({kind}), {state} on {node}")),
        ("Messages", format!("{}, {} delayed", lengths(&queue), queue["messages_delayed"])),
        ("Rates", rates(&queue)),
        ("Consumers", queue["consumers"].to_string()),
    ];
    lines.extend(
        queue["policy"].is_string().then(|| {
            ("Policy", format!("{} {}", text(&queue["policy"]), queue["effective_policy_definition"]))
        }),
    );
    lines.push(("Arguments", queue["arguments"].to_string()));
    let replicas = |field: &str| rows_of(&queue[field]).len();
    lines.extend(
        queue["group"]
            .is_u64()
            .then(|| ("Replicas", format!("{} of {} online", replicas("online"), replicas("members")))),
    );
    lines.extend(
        queue["oldest_ready_since"].as_u64().map(|since| ("Oldest", duration(now.saturating_sub(since)))),
    );
    lines.extend(
        queue["next_delivery_at"]
            .as_u64()
            .map(|due| ("Next due", format!("in {}", duration(due.saturating_sub(now))))),
    );
    for (title, all, part, meaning) in [
        ("Duplicates", "duplicates", "suspected_retries", "probably retries"),
        ("Timeouts", "timed_out", "ack_ignored", "late acknowledgements ignored"),
    ] {
        let [all, part] = [all, part].map(|field| queue["message_stats"][field].as_u64().unwrap_or(0));
        lines.extend((all + part > 0).then(|| (title, format!("{all} ({meaning}: {part})"))));
    }
    lines.extend(queue["finding"].get("summary").map(|summary| ("Problem", text(summary))));
    let of_consumers = ["channel_details.name", "consumer_tag", "prefetch_count", "messages_unacknowledged"];
    Ok([
        facts(&lines),
        section("Settings", &["name", "value", "source"], &queue["effective_settings"]),
        queue
            .get("ignored_settings")
            .map_or_else(String::new, |it| section("Ignored settings", &["name", "reason"], it)),
        section("Bindings", &["source", "routing_key", "arguments"], &bindings),
        section("Consumers", &of_consumers, &queue["consumer_details"]),
    ]
    .concat())
}
