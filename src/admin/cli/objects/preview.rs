//! `--dry-run` and `--confirm`: previews a destructive command, and limits it to what the preview has counted.

use super::{Call, not_empty};
use crate::api::{CtlError, segment};
use crate::escape::{escaped, is_invisible};
use clap::Args;
use fairlead_api::preview::{Preview, SettingChange};
use serde_json::{Value, json};

/// The options of every destructive command.
#[derive(Args, Debug, Default)]
pub struct Confirmation {
    /// Change nothing; show what would change and which messages would be removed
    #[arg(long)]
    pub dry_run: bool,
    /// Remove no more than the dry run that printed this token has counted, or fail
    #[arg(long, value_name = "TOKEN", conflicts_with = "dry_run", value_parser = not_empty)]
    confirm: Option<String>,
}

impl Confirmation {
    /// Appends the query parameter of the option, if one is given.
    pub fn path(&self, path: &str) -> String {
        let separator = if path.contains('?') { '&' } else { '?' };
        match &self.confirm {
            Some(token) => format!("{path}{separator}confirm={}", segment(token)),
            None if self.dry_run => format!("{path}{separator}dry_run=true"),
            None => path.to_owned(),
        }
    }

    pub(super) fn put(
        &self,
        call: &Call<'_>,
        path: &str,
        body: &Value,
        what: &str,
    ) -> Result<String, CtlError> {
        let path = self.path(path);
        if self.dry_run {
            call.preview(&call.api.put_and_read(&path, body)?)
        } else {
            call.put(&path, body, what)
        }
    }

    pub(super) fn delete(&self, call: &Call<'_>, path: &str, what: &str) -> Result<String, CtlError> {
        let path = self.path(path);
        if self.dry_run { call.preview(&call.api.delete(&path)?) } else { call.delete(&path, what) }
    }
}

impl Call<'_> {
    /// The response to a dry run, or its description.
    pub(super) fn preview(&self, response: &Value) -> Result<String, CtlError> {
        let preview = response.get("preview").ok_or_else(|| self.api.unexpected("a preview was expected"))?;
        Ok(if self.json { format!("{response:#}\n") } else { describe_preview(&self.api.parse(preview)?) })
    }
}

/// Describes each queue, and then the totals and the token. Names and values are printed as JSON.
pub fn describe_preview(preview: &Preview) -> String {
    let (mut lines, queues) = (Vec::new(), &preview.queues);
    for queue in queues {
        let (name, vhost) = (json!(queue.name), json!(queue.vhost));
        let deleted = if queue.would_delete { " would be deleted" } else { "" };
        let counts = counts(queue.would_lose, queue.would_dead_letter, queue.would_expire);
        lines.push(format!("queue {name} in virtual host {vhost}{deleted}: {counts}"));
        for SettingChange { name, before, after } in &queue.changes {
            lines.push(match (before, after) {
                (Value::Null, after) => format!("  gets {name} {after}"),
                (before, Value::Null) => format!("  loses {name} {before}"),
                (before, after) => format!("  changes {name} from {before} to {after}"),
            });
        }
        lines.extend(queue.notes.iter().map(|note| format!("  {note}")));
    }
    if preview.queue_count > queues.len() {
        lines.push(format!("only {} of {} queues are listed", queues.len(), preview.queue_count));
    }
    let exchanges = preview.lose_alternate.iter();
    lines.extend(exchanges.map(|name| format!("exchange {} would lose its alternate exchange", json!(name))));
    for bridge in &preview.bridges {
        let unknown = || "its buffer is lost, and cannot be counted".to_owned();
        let loss = bridge.would_lose.map_or_else(unknown, |lost| counts(lost, 0, 0));
        lines.push(format!(
            "bridge {} in virtual host {} would end: {loss}",
            json!(bridge.name),
            json!(bridge.vhost)
        ));
    }
    let total = counts(preview.would_lose, preview.would_dead_letter, preview.would_expire);
    let uncounted =
        if preview.confirm.is_none() { ", apart from those that could not be counted" } else { "" };
    lines.push(format!("in total: {total}{uncounted}"));
    lines.push(match &preview.confirm {
        Some(token) => format!("Nothing was changed. To proceed, replace --dry-run with --confirm {token}"),
        None => "Nothing was changed. There is no token for --confirm, because a queue could not be counted."
            .to_owned(),
    });
    lines
        .iter()
        .map(|line| escaped(line, |it| it.is_control() || is_invisible(it)).into_owned() + "\n")
        .collect()
}

fn counts(lost: u64, dead_lettered: u64, expiring: u64) -> String {
    let fates = [(lost, "lost"), (dead_lettered, "dead-lettered"), (expiring, "with a shorter time to live")];
    let describe = |(count, fate): &(u64, &str)| match count {
        0 => None,
        1 => Some(format!("up to 1 message {fate}")),
        count => Some(format!("up to {count} messages {fate}")),
    };
    let parts: Vec<_> = fates.iter().filter_map(describe).collect();
    if parts.is_empty() { "no messages removed".to_owned() } else { parts.join(", ") }
}
