//! Sends destructive commands, and describes their effects. `--dry-run` previews a command, and `--confirm` limits it to
//! what that preview has counted. On a terminal, a command without these options takes both steps and asks in between.

use super::{Call, not_empty};
use crate::api::{CtlError, Method, segment};
use crate::escape::{escaped, is_invisible};
use clap::Args;
use fairlead_api::preview::{Preview, SettingChange};
use serde_json::{Value, json};
use std::io::{IsTerminal, stderr, stdin, stdout};
use ureq::http::StatusCode;

const TIE: &str = "nothing was changed, because a tie of priorities would remove a dead-letter route; add the keys to \
    the existing policy with `fairlead ctl policies update`, or repeat this command with --yes";

/// The options of every destructive command.
#[derive(Args, Debug, Default)]
pub struct Confirmation {
    /// Change nothing; show what would change and which messages would be removed
    #[arg(long)]
    pub dry_run: bool,
    /// Remove no more than the dry run that printed this token has counted, or fail
    #[arg(long, value_name = "TOKEN", conflicts_with = "dry_run", value_parser = not_empty)]
    pub confirm: Option<String>,
    /// Do not ask for a confirmation
    #[arg(long, short)]
    pub yes: bool,
}

fn with_parameter(path: &str, parameter: &str) -> String {
    format!("{path}{}{parameter}", if path.contains('?') { '&' } else { '?' })
}

impl Confirmation {
    /// Appends the query parameter of the option, if one is given.
    fn path(&self, path: &str) -> String {
        match &self.confirm {
            Some(token) => with_parameter(path, &format!("confirm={}", segment(token))),
            None if self.dry_run => with_parameter(path, "dry_run=true"),
            None => path.to_owned(),
        }
    }

    /// Sends a change or its dry run, and returns the status and the response. `conditions` is a query that the broker
    /// does not accept together with a token.
    pub fn send(
        &self,
        call: &Call<'_>,
        method: Method<'_>,
        path: &str,
        conditions: Option<&str>,
    ) -> Result<(StatusCode, Value), CtlError> {
        let whole = conditions.map_or_else(|| path.to_owned(), |query| with_parameter(path, query));
        let can_ask = call.can_ask();
        // A script is stopped only by a tie, and every `PUT` that has a preview sets a policy.
        let needs_preview = can_ask || matches!(method, Method::Put(_));
        let is_direct = self.dry_run || self.confirm.is_some() || self.yes || !needs_preview;
        if self.dry_run || self.confirm.is_some() || !is_direct {
            call.check_version()?;
        }
        if is_direct {
            return call.api.change(method, &self.path(&whole));
        }
        let mut was_outdated = false;
        loop {
            let (_, response) = call.api.change(method, &with_parameter(path, "dry_run=true"))?;
            let preview = call.require_preview(&response)?;
            if !can_ask && preview.lose_dead_lettering_by_tie > 0 {
                let output = if call.json { format!("{response:#}\n") } else { describe_effects(&preview) };
                return Err(CtlError::Unmet { output, reason: TIE.to_owned() });
            }
            // The preview of a growing queue is always outdated.
            let is_limited = can_ask && !was_outdated && conditions.is_none();
            let token = preview.confirm.as_deref().filter(|_| is_limited);
            let asks = can_ask && preview.destructive;
            if asks {
                ask(&preview, token.is_some())?;
            }
            let confirmation = Confirmation { confirm: token.map(str::to_owned), ..Confirmation::default() };
            match call.api.change(method, &confirmation.path(&whole)) {
                Err(CtlError::Refused { status: StatusCode::CONFLICT, reason, .. }) if token.is_some() => {
                    eprint!("{}", printable(&[reason]));
                    was_outdated = true;
                }
                // The user has just read these effects.
                Ok((status, Value::Object(mut fields))) if asks && token.is_some() => {
                    fields.remove("preview");
                    return Ok((status, fields.into()));
                }
                result => return result,
            }
        }
    }

    pub(super) fn put(
        &self,
        call: &Call<'_>,
        path: &str,
        body: &Value,
        what: &str,
    ) -> Result<String, CtlError> {
        let (status, response) = self.send(call, Method::Put(body), path, None)?;
        let (answer, sentence) = super::stored(status == StatusCode::CREATED, what);
        self.report(call, &response, answer, &sentence)
    }

    pub(super) fn delete(&self, call: &Call<'_>, path: &str, what: &str) -> Result<String, CtlError> {
        self.delete_if(call, path, None, what)
    }

    pub(super) fn delete_if(
        &self,
        call: &Call<'_>,
        path: &str,
        conditions: Option<&str>,
        what: &str,
    ) -> Result<String, CtlError> {
        let (_, response) = self.send(call, Method::Delete, path, conditions)?;
        self.report(call, &response, json!({}), &format!("deleted {what}"))
    }

    /// The output of a dry run, or the `answer` or `sentence` of a change with its effects.
    pub(super) fn report(
        &self,
        call: &Call<'_>,
        response: &Value,
        mut answer: Value,
        sentence: &str,
    ) -> Result<String, CtlError> {
        if self.dry_run {
            let preview = call.require_preview(response)?;
            return Ok(if call.json { format!("{response:#}\n") } else { describe_preview(&preview) });
        }
        let Some(preview) = call.read_preview(response)?.filter(|it| !it.is_empty()) else {
            return Ok(call.done(&answer, sentence));
        };
        answer["preview"] = response["preview"].clone();
        let effects = if call.json { String::new() } else { describe_effects(&preview) };
        Ok(call.done(&answer, sentence) + &effects)
    }
}

impl Call<'_> {
    /// Whether a person runs the command, and not a script.
    pub(super) fn can_ask(&self) -> bool {
        !self.json && stdin().is_terminal() && stdout().is_terminal() && stderr().is_terminal()
    }

    /// Refuses an unsupported broker, which may ignore `dry_run` and `confirm`, and execute the request.
    fn check_version(&self) -> Result<(), CtlError> {
        match self.api.get("overview")?["product_version"].as_str() {
            Some(version) if version.starts_with("0.") => Err(CtlError::Unmet {
                output: String::new(),
                reason: format!("the broker's version {version} is not supported; upgrade the broker first"),
            }),
            _ => Ok(()),
        }
    }

    fn read_preview(&self, response: &Value) -> Result<Option<Preview>, CtlError> {
        response.get("preview").map(|preview| self.api.parse(preview)).transpose()
    }

    fn require_preview(&self, response: &Value) -> Result<Preview, CtlError> {
        self.read_preview(response)?.ok_or_else(|| self.api.unexpected("a preview was expected"))
    }
}

/// Shows a preview on the terminal, and fails unless the user agrees.
fn ask(preview: &Preview, is_limited: bool) -> Result<(), CtlError> {
    let limit = if is_limited { "" } else { ", even if more messages are removed than this shows" };
    confirm(&format!("{}Proceed{limit}?", describe_effects(preview)))
}

/// Asks a question on the terminal, and fails unless the user agrees.
pub(super) fn confirm(question: &str) -> Result<(), CtlError> {
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    if stdin().read_line(&mut answer).is_ok() && ["y", "yes"].contains(&&*answer.trim().to_lowercase()) {
        return Ok(());
    }
    Err(CtlError::Unmet { output: String::new(), reason: "not confirmed; nothing was changed".to_owned() })
}

/// Describes the effects of an action, and the token of a dry run.
pub fn describe_preview(preview: &Preview) -> String {
    let advice = match &preview.confirm {
        _ if preview.executed => String::new(),
        Some(token) => {
            printable(&[format!("Nothing was changed. To proceed, replace --dry-run with --confirm {token}")])
        }
        None => {
            "Nothing was changed. There is no token for --confirm, because a queue could not be counted.\n"
                .to_owned()
        }
    };
    describe_effects(preview) + &advice
}

/// Describes each queue, and then the totals and the warnings. Names and values are printed as JSON.
fn describe_effects(preview: &Preview) -> String {
    let (mut lines, queues) = (Vec::new(), &preview.queues);
    let [is_deleted, loses, ends] = if preview.executed {
        [" is deleted", "loses", "ends"]
    } else {
        [" would be deleted", "would lose", "would end"]
    };
    for queue in queues {
        let (name, vhost) = (json!(queue.name), json!(queue.vhost));
        let deleted = if queue.would_delete { is_deleted } else { "" };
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
    lines.extend(exchanges.map(|name| format!("exchange {} {loses} its alternate exchange", json!(name))));
    for bridge in &preview.bridges {
        let unknown = || "its buffer is lost, and cannot be counted".to_owned();
        let loss = bridge.would_lose.map_or_else(unknown, |lost| counts(lost, 0, 0));
        let (name, vhost) = (json!(bridge.name), json!(bridge.vhost));
        lines.push(format!("bridge {name} in virtual host {vhost} {ends}: {loss}"));
    }
    if !preview.executed || preview.queue_count + preview.bridges.len() > 1 {
        let total = counts(preview.would_lose, preview.would_dead_letter, preview.would_expire);
        let uncounted =
            if preview.uncounted > 0 { ", apart from those that could not be counted" } else { "" };
        lines.push(format!("in total: {total}{uncounted}"));
    }
    lines.extend(preview.warnings.iter().map(|warning| format!("warning: {warning}")));
    printable(&lines)
}

/// Joins lines, and escapes what a terminal would interpret or hide.
fn printable(lines: &[String]) -> String {
    let escape = |line: &String| escaped(line, |it| it.is_control() || is_invisible(it)).into_owned() + "\n";
    lines.iter().map(escape).collect()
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
