//! `--abandon`: waits until the new broker is unused, deletes the bridges, and returns its messages to the old broker.
//!
//! The default exchange would replace the routing keys. Each queue's messages therefore return through a fanout
//! exchange that is bound to only that queue, and that has the name of their bridge.

use super::host::{Host, Objects, has_room, hazard, is_shared, is_stream, total, withheld};
use super::imported::is_imported;
use super::waiting::{Waiter, leaving};
use super::{Migrate, RETURN_PREFIX, bridge_name, count, is_forward, is_return, report, source_queue};
use crate::api::{CtlError, segment};
use crate::objects::Call;
use crate::objects::bridges::{name_of, trouble};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A deleted bridge forwards its last messages for up to 4 s, so the queues must stay empty for longer than that.
const EMPTY_FOR: Duration = Duration::from_secs(5);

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
    loop {
        let Progress { obstacles, .. } = abandon.progress()?;
        if obstacles.is_empty() {
            break;
        }
        waiter.pause(&obstacles).map_err(|error| leaving(error, "nothing was changed"))?;
    }
    waiter.begin_move();
    let queues = abandon
        .return_messages(&mut waiter)
        .map_err(|error| leaving(error, "messages keep returning to the old broker; repeat the command"))?;
    let mut warnings: Vec<_> =
        options.ignore_queue.iter().map(|name| format!("queue {name:?} was ignored")).collect();
    if queues > 0 && !abandon.keeps_user_ids {
        warnings.push(
            "any user ids were removed, because the old broker's user lacks the tag impersonator".to_owned(),
        );
    }
    let summary = format!("the migration is abandoned; returned queues: {queues}");
    Ok(report(call, json!({ "queues": queues }), summary, &warnings))
}

impl Abandon<'_> {
    fn progress(&self) -> Result<Progress, CtlError> {
        let (bridges, old_queues) = (self.new.bridges(|_| true)?, self.old.queues()?);
        let mut progress = Progress::default();
        let running = bridges.iter().filter(|it| is_imported(it) && it["paused"] != true);
        progress.obstacles.extend(running.map(|it| format!("imported bridge {:?} still runs", name_of(it))));
        let returns = || bridges.iter().filter(|it| is_return(it));
        progress.remainder.extend(returns().filter_map(trouble));
        let returning: BTreeSet<_> = returns().filter_map(source_queue).collect();
        for (name, queue) in self.new.queues()?.into_iter().filter(|(name, _)| !self.options.ignores(name)) {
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

    /// Returns the number of queues that had messages.
    fn return_messages(&self, waiter: &mut Waiter) -> Result<usize, CtlError> {
        self.new.bridges(is_forward)?.iter().try_for_each(|it| self.new.delete("bridges", name_of(it)))?;
        let (mut bridged, mut busy_at) = (BTreeSet::new(), Instant::now());
        loop {
            let Progress { obstacles, returnable, remainder } = self.progress()?;
            returnable
                .iter()
                .filter(|it| bridged.insert((*it).clone()))
                .try_for_each(|it| self.set_bridge(it))?;
            let reasons = [obstacles, remainder].concat();
            if !reasons.is_empty() {
                busy_at = Instant::now();
            } else if busy_at.elapsed() >= EMPTY_FOR {
                break;
            }
            waiter.pause(&reasons)?;
        }
        let bridges = self.new.bridges(is_return)?;
        for name in bridges.iter().map(name_of) {
            self.new.delete("bridges", name)?;
            self.old.delete("exchanges", name)?;
        }
        Ok(bridges.len())
    }

    fn set_bridge(&self, queue: &str) -> Result<(), CtlError> {
        let (Abandon { new, old, .. }, name) = (self, bridge_name(RETURN_PREFIX, queue));
        old.api.put(&old.path("exchanges", &name), &json!({ "type": "fanout", "durable": true }))?;
        let binding = format!("bindings/{}/e/{}/q/{}", segment(&old.vhost), segment(&name), segment(queue));
        old.api.post(&binding, &json!({ "routing_key": "" }))?;
        let to = json!({ "remote": self.remote, "exchange": name });
        let definition =
            json!({ "from": { "queue": queue }, "to": to, "trust_user_id": self.keeps_user_ids });
        new.api.put(&new.path("bridges", &name), &definition).map(drop)
    }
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
