//! The commands that create a data directory: `snapshot`, `merge` and `salvage`.

use super::{Failure, READERS};
use crate::FindSocket;
use crate::api::Target;
use fairlead_engine::cluster::{Merged, Skipped, merge_backup, salvage_queues};
use fairlead_journal::{Backend, ReadOnlyFolder};
use serde_json::json;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

/// How often a long copy shows what it is doing.
const SHOW_EVERY: Duration = Duration::from_secs(2);

/// Lets the broker make a snapshot, and waits until it is complete.
pub(super) fn snapshot(
    folder: &Path,
    (target, find_socket): (&Target, FindSocket<'_>),
    json: bool,
    out: &mut impl Write,
) -> Result<u8, Failure> {
    let api = target.connect(find_socket)?;
    let folder = std::path::absolute(folder)?;
    let answer = api.run_to_end("journal/snapshot", &json!({ "folder": folder }), |_| ())?;
    if answer["folder"].as_str().map(Path::new) != Some(&folder) {
        return Err(api.unexpected("the response describes a different snapshot").into());
    }
    match (answer["state"].as_str(), answer["position"].as_u64()) {
        (Some("done"), Some(_)) if json => writeln!(out, "{answer}")?,
        (Some("done"), Some(position)) => {
            writeln!(out, "copied the journal, up to position {position}, to {}", folder.display())?;
        }
        (Some("failed"), _) => {
            return Err(Failure::Snapshot(answer["reason"].as_str().unwrap_or_default().to_owned()));
        }
        _ => return Err(api.unexpected("the response has no valid snapshot state").into()),
    }
    Ok(0)
}

/// Shows the steps of a long copy on standard error.
pub(crate) fn progress() -> impl FnMut(&str) {
    let mut shown: Option<Instant> = None;
    move |step| {
        if shown.is_none_or(|shown| shown.elapsed() >= SHOW_EVERY) {
            eprintln!("{step}");
            shown = Some(Instant::now());
        }
    }
}

pub(super) fn merge(
    (backup, directory): (&Path, &Path),
    skips_damage: bool,
    json: bool,
    out: &mut impl Write,
) -> Result<u8, Failure> {
    let merged = merge_backup(backup, directory, skips_damage, READERS, &mut progress())?;
    write_merged(&format!("merged the copies of {} nodes", merged.nodes), (&merged, directory), json, out)
}

pub(super) fn salvage(
    (journal, directory): (&Path, &Path),
    replicated: bool,
    json: bool,
    out: &mut impl Write,
) -> Result<u8, Failure> {
    // The lock keeps the journal's broker from starting meanwhile.
    let locked = ReadOnlyFolder::new(journal).lock();
    let _lock = locked.map_err(|source| Failure::Journal { folder: journal.to_owned(), source })?;
    let merged =
        salvage_queues(journal, directory, replicated, READERS, &mut progress()).map_err(Failure::Salvage)?;
    let action =
        if replicated { "copied the local and replicated queues" } else { "copied the local queues" };
    write_merged(action, (&merged, directory), json, out)
}

/// One line about something that could not be read. Names are quoted, so they cannot control a terminal.
pub(crate) fn describe_skipped(Skipped { vhost, queue, messages, cause }: &Skipped) -> String {
    let what = messages.map_or("records".to_owned(), |count| format!("{count} messages"));
    match vhost.as_ref().zip(queue.as_ref()) {
        Some((vhost, queue)) => {
            format!("skipped: {what} of queue {queue:?} in virtual host {vhost:?}: {cause}")
        }
        None => format!("skipped: {cause}"),
    }
}

fn write_merged(
    action: &str,
    (merged, directory): (&Merged, &Path),
    json: bool,
    out: &mut impl Write,
) -> Result<u8, Failure> {
    let Merged { queues, messages, prepared_branches, recovered, skipped, .. } = merged;
    if json {
        writeln!(out, "{}", json!(merged))?;
    } else {
        writeln!(
            out,
            "{action} into {}: {queues} queues, {messages} messages, {prepared_branches} prepared branches",
            directory.display()
        )?;
        if *recovered > 0 {
            writeln!(
                out,
                "{recovered} of the messages were recovered from other replicas, or without their entries"
            )?;
        }
        skipped.iter().try_for_each(|skipped| writeln!(out, "{}", describe_skipped(skipped)))?;
    }
    Ok(0)
}
