//! The keys for limits, timeouts, queue types, memory, disk and the log.

use super::draft::{Draft, flag};
use crate::config::machine_memory;

const NUMBER: &str = "a whole number";
const LIMIT: &str = "a whole number, or infinity";
const SIZE: &str = "a size such as 2GB";
const YEAR_IN_MILLISECONDS: i64 = 365 * 86_400_000;

pub(super) fn translate(draft: &mut Draft) {
    let limit = |highest: i64| {
        move |text: &str| {
            if text == "infinity" { Some(highest) } else { number(text).map(|it| it.min(highest)) }
        }
    };
    draft.map("heartbeat", "timeouts.heartbeat", NUMBER, |text| Some(format!("{} s", number(text)?)));
    draft.map("handshake_timeout", "timeouts.handshake", NUMBER, milliseconds);
    draft.map("consumer_timeout", "timeouts.acknowledgement", NUMBER, |text| {
        // Files switch the timeout off with an enormous value.
        milliseconds(if number(text)? > YEAR_IN_MILLISECONDS { "0" } else { text })
    });
    draft.map("channel_max", "limits.channels_per_connection", NUMBER, |text| {
        number(text).map(|count| if count == 0 { 65_535 } else { count })
    });
    draft.map("frame_max", "limits.frame_size", SIZE, |text| {
        bytes(text).map(|size| if size == 0 { 16 << 20 } else { size })
    });
    draft.map("connection_max", "limits.connections", LIMIT, limit(10_000_000));
    draft.map("consumer_max_per_channel", "limits.consumers_per_channel", LIMIT, limit(1_000_000));
    draft.map("cluster_queue_limit", "limits.queues", LIMIT, limit(100_000_000));
    draft.map("cluster_exchange_limit", "limits.exchanges", LIMIT, limit(100_000_000));
    if let Some((size, setting)) = draft.take_as("max_message_size", SIZE, bytes) {
        draft.set("limits.message_size", size, &setting);
        draft.set("limits.incomplete_message_bytes", size.saturating_mul(2).max(256 << 20), &setting);
    }
    draft.map("default_queue_type", "declarations.default_queue_type", "classic or quorum", |text| {
        ["classic", "quorum"].into_iter().find(|kind| *kind == text)
    });
    let relaxed = "quorum_queue.property_equivalence.relaxed_checks_on_redeclaration";
    draft.map(relaxed, "declarations.relaxed_quorum_checks", "true or false", flag);
    alarms(draft);
    log(draft);
}

/// An absolute limit takes precedence over a relative one, as in RabbitMQ.
fn alarms(draft: &mut Draft) {
    let percent = |text: &str| text.parse::<f64>().ok().map(|share| (share * 100.0).round() as i64);
    let relative = draft.take_as("vm_memory_high_watermark.relative", "a fraction such as 0.6", percent);
    let absolute = draft.take_as("vm_memory_high_watermark.absolute", SIZE, bytes);
    let relative = draft.unless(absolute.is_some(), "the absolute limit takes precedence", relative);
    if let Some((size, setting)) = absolute {
        draft.set("memory.stop_publishers_above", size, &setting);
    } else if let Some((percent, setting)) = relative {
        draft.set("memory.stop_publishers_above", format!("{percent}%"), &setting);
        draft.set("memory.page_out_above", format!("{}%", (percent.clamp(0, 100) * 7 / 10).max(1)), &setting);
    }
    draft.map(
        "disk_free_limit.relative",
        "journal.stop_publishers_below",
        "a multiple of the memory, such as 1.5",
        |text| Some((text.parse::<f64>().ok()? * machine_memory()? as f64) as i64),
    );
    draft.map("disk_free_limit.absolute", "journal.stop_publishers_below", SIZE, bytes);
}

fn log(draft: &mut Draft) {
    for key in ["log.default.level", "log.console.level"] {
        draft.map(key, "logging.level", "debug, info, notice, warning, error, critical or none", |text| {
            match text {
                "debug" => Some("debug"),
                "info" | "notice" => Some("info"),
                "warning" => Some("warn"),
                "error" | "critical" | "none" => Some("error"),
                _ => None,
            }
        });
    }
    draft.map("log.console.formatter", "logging.format", "plaintext or json", |text| match text {
        "plaintext" => Some("auto"),
        "json" => Some("json"),
        _ => None,
    });
}

pub(super) fn number(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number| *number >= 0)
}

pub(super) fn milliseconds(text: &str) -> Option<String> {
    Some(format!("{} ms", number(text)?))
}

/// In RabbitMQ, `GB` is a power of 1000, whereas `G`, `Gi` and `GiB` are powers of 1024.
pub(super) fn bytes(text: &str) -> Option<i64> {
    let (digits, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let unit = unit.trim().to_ascii_lowercase();
    let Some(prefix) = unit.chars().next() else { return number(digits) };
    let power = "kmgt".find(prefix)? as u32 + 1;
    let base: i64 = match &unit[1..] {
        "b" => 1000,
        "" | "i" | "ib" => 1024,
        _ => return None,
    };
    number(digits)?.checked_mul(base.pow(power))
}
