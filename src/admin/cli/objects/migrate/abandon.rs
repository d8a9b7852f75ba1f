//! `--abandon`: waits until the new broker is unused, stops the bridges, and returns its messages to the old broker.
//!
//! The default exchange would replace the routing keys. Each queue's messages therefore return through a fanout
//! exchange that is bound to only that queue, and that has the name of their bridge.

use super::compare::{Direction, Reading};
use super::finish::delete_bridges;
use super::host::{
    Host, Objects, has_room, hazard, hidden_keys_warning, is_shared, is_state, is_stream, setting, total,
    withheld,
};
use super::imported::is_imported;
use super::protocols::Protocols;
use super::waiting::{Waiter, leaving};
use super::{
    Migrate, RETURN_PREFIX, bridge_name, count, has_ended, is_forward, is_return, retained, sessions,
    source_queue, target_queue,
};
use crate::api::CtlError;
use crate::objects::Call;
use crate::objects::bridges::{name_of, path_of, trouble};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A stopped bridge forwards its last messages for up to 4 s, so the queues must stay empty for longer than that.
const EMPTY_FOR: Duration = Duration::from_secs(5);
const NEW_ADDRESS: &str =
    "messages that return over AMQP 1.0 get the temporary exchange as their `to` address";
const NO_USER_IDS: &str =
    "any user ids are removed, because the old broker's user lacks the tag impersonator";

struct Abandon<'a> {
    options: &'a Migrate,
    new: &'a Host,
    old: &'a Host,
    remote: &'a Value,
    /// Whether the old broker accepts the ids of other users from this one.
    keeps_user_ids: bool,
}

/// One reading of both brokers.
#[derive(Default)]
struct Progress {
    obstacles: Vec<String>,
    /// The queues that need a bridge for their messages.
    returnable: Vec<String>,
    /// Describes the queues that are not empty.
    remainder: Vec<String>,
}

pub(super) fn run(
    options: &Migrate,
    call: &Call<'_>,
    (new, old): (&Host, &Host),
    remote: &Value,
) -> Result<String, CtlError> {
    let abandon = Abandon { options, new, old, remote, keeps_user_ids: old.user_has_tag(&["impersonator"])? };
    let mut waiter = Waiter::new(options.timeout)?;
    abandon.announce_changes()?;
    if !old.is_rabbitmq() {
        sessions::copy(new, old)?;
    }
    let filled = loop {
        let Progress { obstacles, returnable, .. } = abandon.progress()?;
        if obstacles.is_empty() {
            break returnable;
        }
        waiter.pause(&obstacles).map_err(|error| leaving(error, "nothing was changed"))?;
    };
    let back = abandon.direction();
    let (before, mut found) = (back.read()?, back.compare_objects()?);
    // The records of the way here end when the return begins.
    if new.bridges(is_return)?.is_empty() {
        Direction { is_return: false, ..back }.compare_counts(&mut found)?;
    }
    retained::copy(back, &mut found)?;
    found.judge(options, call).map_err(|error| leaving(error, "no bridge was changed"))?;
    sessions::reset_ledgers(new, old)?;
    let mut warnings = abandon.stop_bridges()?;
    waiter.begin_move();
    abandon
        .return_messages((&before, filled), &mut waiter, &mut warnings)
        .and_then(|()| back.compare_counts(&mut found))
        .and_then(|()| found.judge(options, call).or_else(|error| back.begin_period(true).and(Err(error))))
        .map_err(|error| leaving(error, "messages keep returning to the old broker; repeat the command"))?;
    delete_bridges(new, None, &new.bridges(is_forward)?)?;
    let queues = abandon.delete_returns()?;
    warnings.extend(options.ignore_queue.iter().map(|name| format!("queue {name:?} was ignored")));
    if queues > 0 && !abandon.keeps_user_ids {
        warnings.push(NO_USER_IDS.to_owned());
    }
    let summary = format!("the migration is abandoned; returned queues: {queues}");
    Ok(found.report(options, call, json!({ "queues": queues }), &summary, &warnings))
}

impl Abandon<'_> {
    fn direction(&self) -> Direction<'_> {
        Direction { options: self.options, new: self.new, old: Some(self.old), is_return: true }
    }

    /// Prints how the returning messages can change, before the first of them moves.
    fn announce_changes(&self) -> Result<(), CtlError> {
        let (queues, targets) = (self.new.queues()?, self.old.queues()?);
        let protocols = Protocols::read(self.options, self.remote, Some(self.old), &targets)?;
        let (existing, mut changes) = (self.new.objects("bridges")?, BTreeSet::new());
        for (name, target) in targets.iter().filter(|(name, it)| is_shared(it) && !self.options.ignores(name))
        {
            if queues.get(name).is_some_and(|it| total(it) != Some(0)) {
                let bridge = existing.get(&bridge_name(RETURN_PREFIX, name)).unwrap_or(&Value::Null);
                let (remote, warning) =
                    protocols.for_queue(name, target, &bridge["definition"]["to"]["remote"]);
                changes.extend(warning.into_iter().chain(hidden_keys_warning(target)));
                changes.extend(expiry_warning(target));
                changes.extend((remote["protocol"] == "1.0").then(|| NEW_ADDRESS.to_owned()));
                changes.extend((!self.keeps_user_ids).then(|| NO_USER_IDS.to_owned()));
            }
        }
        changes.iter().for_each(|change| eprintln!("before the return: {change}"));
        Ok(())
    }

    fn progress(&self) -> Result<Progress, CtlError> {
        // A commit turns a branch into messages, so the branches are read before the queues.
        let mut progress =
            Progress { obstacles: self.new.prepared_branches("this broker")?, ..Progress::default() };
        let (bridges, queues, old_queues) =
            (self.new.bridges(|_| true)?, self.new.queues()?, self.old.queues()?);
        let running = bridges.iter().filter(|it| is_imported(it) && it["paused"] != true);
        progress.obstacles.extend(running.map(|it| format!("imported bridge {:?} still runs", name_of(it))));
        let returns = || bridges.iter().filter(|it| is_return(it));
        // The comparison reports the messages of a queue that was deleted.
        let has_source = |it: &&Value| source_queue(it).is_some_and(|name| queues.contains_key(name));
        progress.remainder.extend(returns().filter(has_source).filter_map(trouble));
        let returning: BTreeSet<_> = returns().filter_map(source_queue).collect();
        for (name, queue) in
            queues.into_iter().filter(|(name, it)| !self.options.ignores(name) && !is_state(it))
        {
            let is_returning = returning.contains(name.as_str());
            if let Some(problem) = obstacle(&queue, &old_queues, is_returning) {
                progress.obstacles.push(format!("queue {name:?} of this broker {problem}"));
            } else if total(&queue) != Some(0) {
                progress.remainder.push(format!("queue {name:?} of this broker is not empty"));
                progress.returnable.push(name);
            }
        }
        if !self.options.ignore_connections {
            progress.obstacles.extend(self.new.clients("this broker")?);
        }
        Ok(progress)
    }

    /// Deletes the bridges from the old broker, but only pauses those whose target may have messages to return. A paused
    /// bridge still keeps its target from expiring. Returns the warnings of [`delete_bridges`].
    fn stop_bridges(&self) -> Result<Vec<String>, CtlError> {
        let (bridges, queues) = (self.new.bridges(is_forward)?, self.new.queues()?);
        let (kept, others): (Vec<_>, Vec<_>) = bridges.into_iter().partition(|bridge| {
            let target = target_queue(bridge).and_then(|name| queues.get(name));
            !has_ended(bridge)
                && target.is_some_and(|it| total(it) != Some(0) || bridge["state"] == "running")
        });
        for bridge in &kept {
            self.new.api.post(&format!("{}/pause", path_of(bridge)), &json!({}))?;
        }
        delete_bridges(self.new, Some(self.old), &others)
    }

    /// The queues that were `filled` at the reading `before` get a bridge even if they have lost their messages since,
    /// because only its record can show that loss.
    fn return_messages(
        &self,
        (before, mut filled): (&Reading, Vec<String>),
        waiter: &mut Waiter,
        warnings: &mut Vec<String>,
    ) -> Result<(), CtlError> {
        let (mut bridged, mut busy_at) = (BTreeSet::new(), Instant::now());
        loop {
            let Progress { obstacles, mut returnable, remainder } = self.progress()?;
            returnable.append(&mut filled);
            returnable.retain(|it| bridged.insert(it.clone()));
            self.direction().record_starts()?;
            if !returnable.is_empty() {
                warnings.extend(self.set_bridges(&returnable, before)?);
            }
            let reasons = [obstacles, remainder].concat();
            if !reasons.is_empty() {
                busy_at = Instant::now();
            } else if busy_at.elapsed() >= EMPTY_FOR {
                return Ok(());
            }
            waiter.pause(&reasons)?;
        }
    }

    /// Returns the number of queues that had messages.
    fn delete_returns(&self) -> Result<usize, CtlError> {
        let bridges = self.new.bridges(is_return)?;
        for name in bridges.iter().map(name_of) {
            self.new.delete("bridges", name)?;
            self.old.delete("exchanges", name)?;
        }
        Ok(bridges.len())
    }

    /// Returns the warnings about messages that may change.
    fn set_bridges(&self, queues: &[String], before: &Reading) -> Result<Vec<String>, CtlError> {
        let Abandon { options, new, old, remote, .. } = *self;
        // The old queues may have just been emptied, which their statistics must show before they are recorded.
        let (reading, existing, mut warnings) =
            (self.direction().read_twice()?, new.objects("bridges")?, Vec::new());
        let targets = old.queues()?;
        let protocols = Protocols::read(options, remote, Some(old), &targets)?;
        for queue in queues {
            let name = bridge_name(RETURN_PREFIX, queue);
            old.api.put(&old.path("exchanges", &name), &json!({ "type": "fanout", "durable": true }))?;
            old.bind(&name, queue, "", &json!({}))?;
            let current = existing.get(&name).map_or(&Value::Null, |it| &it["definition"]);
            let target = targets.get(queue).unwrap_or(&Value::Null);
            let (remote, warning) = protocols.for_queue(queue, target, &current["to"]["remote"]);
            warnings.extend(warning);
            if remote["protocol"] == "1.0" {
                warnings.push(NEW_ADDRESS.to_owned());
            }
            let definition = json!({
                "from": { "queue": queue },
                "to": { "remote": remote, "exchange": name },
                "trust_user_id": self.keeps_user_ids,
                "migration": current.get("migration").cloned().unwrap_or_else(|| reading.return_record(queue, before)),
            });
            new.set_bridge(&name, &definition)?;
        }
        Ok(warnings)
    }
}

/// A publish does not keep a queue from expiring.
fn expiry_warning(target: &Value) -> Option<String> {
    (!setting(target, "expires").is_null() && count(target, "consumers") == 0).then(|| {
        format!(
            "queue {:?} of the old broker can expire with the returned messages: start its consumer",
            name_of(target)
        )
    })
}

/// Why the messages of a queue cannot return.
fn obstacle(queue: &Value, old_queues: &Objects, is_returning: bool) -> Option<&'static str> {
    let target = old_queues.get(name_of(queue)).filter(|it| is_shared(it));
    Some(match (total(queue), target) {
        (None, _) => "does not report its length",
        _ if count(queue, "consumers") > u64::from(is_returning) => "has consumers",
        (Some(0), _) => return None,
        _ if is_stream(queue) => {
            "is a stream, whose messages cannot return: add --ignore-queue if the old broker has all of them"
        }
        _ if withheld(queue) > 0 => "has delayed messages or dead letters that cannot be moved yet",
        (_, None) => {
            "has messages and is missing on the old broker: declare it there, empty it, or add --ignore-queue"
        }
        _ if is_returning => return None,
        _ if count(queue, "messages_unacknowledged") > 0 => "has unacknowledged messages",
        (Some(messages), Some(target)) if has_room(target, messages, count(queue, "message_bytes")) => {
            return hazard(target);
        }
        _ => "does not fit within its limit on the old broker: consume the old queue, or raise the limit",
    })
}
