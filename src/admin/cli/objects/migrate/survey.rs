//! One reading of both brokers, and the reasons that it gives for not finishing a migration.
//!
//! An *obstacle* is something that moving the backlog would not resolve, so nothing is moved while there is one.
//! The *remainder* is what the bridges have yet to move.

use super::host::{
    Host, Objects, RABBITMQ_LAG, has_room, hazard, is_buffer, is_parking, is_shared, is_state, total,
    withheld,
};
use super::{Migrate, count, has_ended, imported, is_copy, is_forward, source_queue, target_queue};
use crate::api::CtlError;
use crate::objects::bridges::{name_of, trouble};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A bridge inspects its source every 2 s, so a reading is certain only after it has held for this long.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// What only the old broker's HTTP API shows.
struct OldBroker {
    queues: Objects,
    exchanges: Objects,
    /// Describes the connections and the prepared transactions.
    clients: Vec<String>,
}

pub(super) struct Survey<'a> {
    options: &'a Migrate,
    /// All bridges of the virtual host.
    pub(super) bridges: Vec<Value>,
    queues: Objects,
    old: Option<OldBroker>,
}

impl<'a> Survey<'a> {
    pub(super) fn take(options: &'a Migrate, new: &Host, old: Option<&Host>) -> Result<Survey<'a>, CtlError> {
        let read = |old: &Host| -> Result<OldBroker, CtlError> {
            let mut clients =
                if options.ignore_connections { Vec::new() } else { old.clients("the old broker")? };
            clients.extend(old.prepared_branches("the old broker")?);
            Ok(OldBroker { queues: old.queues()?, exchanges: old.exchanges()?, clients })
        };
        let old = old.map(read).transpose()?;
        Ok(Survey { options, bridges: new.bridges(|_| true)?, queues: new.queues()?, old })
    }

    /// How long a reading must hold before the command acts on it.
    pub(super) fn settling_time(&self) -> Duration {
        let is_rabbitmq = self.old_queues().any(|queue| queue.get("messages_delayed").is_none());
        if is_rabbitmq { RABBITMQ_LAG } else { SETTLING_TIME }
    }

    fn old_queues(&self) -> impl Iterator<Item = &Value> {
        self.old
            .iter()
            .flat_map(|old| old.queues.values())
            .filter(|it| !self.options.ignores(name_of(it)) && !is_state(it))
    }

    fn old_queue(&self, name: &str) -> &Value {
        self.old.as_ref().and_then(|old| old.queues.get(name)).unwrap_or(&Value::Null)
    }

    fn target(&self, bridge: &Value) -> Option<&Value> {
        self.queues.get(target_queue(bridge)?)
    }

    /// The bridges that must work. One that has lost an end is left out if the old broker's API can account for it.
    fn needed(&self) -> impl Iterator<Item = &Value> {
        let has_lost_end = |bridge: &Value, old: &OldBroker| match source_queue(bridge) {
            Some(name) => {
                self.target(bridge).is_none()
                    || (bridge["state"] == "retrying" && !old.queues.contains_key(name))
            }
            None => bridge["definition"]["from"]["exchange"]
                .as_str()
                .is_some_and(|it| !old.exchanges.contains_key(it)),
        };
        self.bridges.iter().filter(move |bridge| {
            is_forward(bridge)
                && !has_ended(bridge)
                && !source_queue(bridge).is_some_and(|name| self.options.ignores(name))
                && !self.old.as_ref().is_some_and(|old| has_lost_end(bridge, old))
        })
    }

    pub(super) fn obstacles(&self) -> Vec<String> {
        let mut found: Vec<_> =
            self.wrong_api().into_iter().chain(imported::obstacles(&self.bridges)).collect();
        if !self.bridges.iter().any(is_forward) {
            found.push("the broker no longer lists the bridges of the migration".to_owned());
        }
        found.extend(self.old_consumers());
        found.extend(self.needed().filter_map(|it| bridge_obstacle(it).or_else(|| self.queue_obstacle(it))));
        let bridged: BTreeSet<_> = self.needed().filter_map(source_queue).collect();
        found
            .extend(self.old_queues().filter_map(|it| old_queue_obstacle(it, bridged.contains(name_of(it)))));
        let parked = self.queues.values().filter(|it| is_parking(it) && total(it) != Some(0)).map(name_of);
        found.extend(parked.filter(|name| !self.options.ignores(name)).map(|name| {
            format!(
                "undeliverable messages are in the queue {name:?}: move or purge them, or add --ignore-queue"
            )
        }));
        found.extend(self.old.iter().flat_map(|old| old.clients.iter().cloned()));
        // RabbitMQ's plugin keeps these outside any queue.
        let delaying = self
            .old
            .iter()
            .flat_map(|old| old.exchanges.values())
            .filter(|it| count(it, "messages_delayed") > 0);
        found.extend(
            delaying.map(|it| format!("exchange {:?} of the old broker has delayed messages", name_of(it))),
        );
        found
    }

    /// An unused broker would pass every check, so the API must show a buffer that a bridge consumes from.
    fn wrong_api(&self) -> Option<String> {
        let has_buffer = self.old.as_ref()?.queues.values().any(|it| is_buffer(it) && it["consumers"] != 0);
        let needs_buffer = self.needed().any(|it| source_queue(it).is_none() && it["state"] == "running");
        (needs_buffer && !has_buffer).then(|| {
            "--old-api does not show the bridges' buffers: check that it is the old broker's".to_owned()
        })
    }

    pub(super) fn old_consumers(&self) -> impl Iterator<Item = String> {
        let shared = self.needed().filter(|it| count(it, "other_consumers") > 0);
        shared
            .map(|it| format!("bridge {:?} shares its source with consumers of the old broker", name_of(it)))
    }

    fn queue_obstacle(&self, bridge: &Value) -> Option<String> {
        let (name, backlog) = (source_queue(bridge)?, count(bridge, "backlog"));
        let Some(target) = self.target(bridge) else {
            return (backlog > 0 || is_copy(bridge))
                .then(|| format!("queue {name:?} is missing on this broker: import it again"));
        };
        if is_copy(bridge) {
            return None;
        }
        // A bridge withholds acknowledgements while its target has a backlog.
        let is_busy = backlog + count(bridge, "unconfirmed") + count(target, "messages_ready") > 0;
        let may_be_own = is_busy && count(bridge, "source_consumers") > 0;
        if count(self.old_queue(name), "messages_unacknowledged") > 0 && !may_be_own {
            Some(format!("queue {name:?} of the old broker has unacknowledged messages"))
        } else if !self.fits(bridge, target) {
            Some(format!(
                "the backlog of queue {name:?} does not fit within its limit on this broker: consume it, or raise the limit"
            ))
        } else {
            // During the move, the target holds the backlog's own last values.
            let is_pending = backlog > 0 && bridge["definition"]["when"] == "consumers";
            hazard(target).filter(|_| is_pending).map(|it| format!("the backlog of queue {name:?} {it}"))
        }
    }

    fn fits(&self, bridge: &Value, target: &Value) -> bool {
        has_room(
            target,
            count(bridge, "backlog"),
            count(self.old_queue(source_queue(bridge).unwrap_or_default()), "message_bytes_ready"),
        )
    }

    /// The bridges that have messages to move, but take only what the consumers of their target keep up with.
    pub(super) fn paced_with_backlog(&self) -> impl Iterator<Item = &Value> {
        self.needed().filter(|bridge| {
            let Some(name) = source_queue(bridge).filter(|_| self.target(bridge).is_some()) else {
                return false;
            };
            let messages = count(bridge, "backlog") + count(self.old_queue(name), "messages");
            bridge["definition"]["when"] == "consumers" && bridge["other_consumers"] == 0 && messages > 0
        })
    }

    pub(super) fn remainder(&self) -> Vec<String> {
        let busy = self.needed().filter(|it| count(it, "backlog") + count(it, "unconfirmed") > 0);
        let copied: BTreeSet<_> = self.needed().filter(|it| is_copy(it)).filter_map(source_queue).collect();
        let filled = self
            .old_queues()
            .filter(|it| total(it) != Some(0) && !(copied.contains(name_of(it)) && self.may_be_copied(it)));
        busy.map(|it| format!("bridge {:?} has messages to move", name_of(it)))
            .chain(filled.map(|it| format!("queue {:?} of the old broker is not empty", name_of(it))))
            .collect()
    }

    /// Whether the target has reached the end of an old stream. RabbitMQ does not report the end, so there the comparison
    /// decides when the copy has come to rest.
    fn may_be_copied(&self, old: &Value) -> bool {
        let end = self.queues.get(name_of(old)).map_or(0, |target| count(target, "next_offset"));
        end >= count(old, "next_offset")
    }

    /// Names the sources that have received messages since an earlier reading.
    pub(super) fn arrivals(&self, earlier: &Survey<'_>) -> Vec<String> {
        let earlier: BTreeMap<_, _> = earlier.needed().map(|it| (name_of(it), it)).collect();
        let has_received = |now: &&Value| {
            earlier.get(name_of(now)).is_some_and(|before| {
                let has_moved = ["forwarded", "parked", "dropped"].iter().any(|it| now[*it] != before[*it]);
                (has_moved && is_copy(now))
                    || before["backlog"]
                        .as_u64()
                        .is_some_and(|backlog| count(now, "backlog") > backlog || (has_moved && backlog == 0))
            })
        };
        let describe = |it| {
            format!(
                "messages still arrive at the source of bridge {:?}, from a publisher or a delay queue",
                name_of(it)
            )
        };
        self.needed().filter(has_received).map(describe).collect()
    }

    /// What the operator should know after the bridges are deleted.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = imported::warnings_at_end(&self.bridges);
        let bridged: BTreeSet<_> = self.needed().filter_map(source_queue).collect();
        for (name, queue) in self.queues.iter().filter(|(_, queue)| is_shared(queue)) {
            if self.old.is_none() && !bridged.contains(name.as_str()) && !self.options.ignores(name) {
                warnings.push(format!("queue {name:?} had no bridge, and was not checked"));
            }
            if queue["auto_delete"] == true && queue["consumers"] == 0 {
                warnings
                    .push(format!("auto-delete queue {name:?} has no consumer: delete it if it is unused"));
            }
        }
        warnings.extend(self.options.ignore_queue.iter().map(|name| format!("queue {name:?} was ignored")));
        warnings
    }
}

fn bridge_obstacle(bridge: &Value) -> Option<String> {
    let problem = if count(bridge, "held") > 0 {
        format!("cannot read some messages: {}", bridge["error"].as_str().unwrap_or_default())
    } else if let Some(trouble) = trouble(bridge) {
        return Some(trouble);
    } else if (bridge["backlog"].is_null() && !is_copy(bridge)) || bridge["other_consumers"].is_null() {
        "has not inspected its source yet".to_owned()
    } else {
        return None;
    };
    Some(format!("bridge {:?} {problem}", name_of(bridge)))
}

fn old_queue_obstacle(queue: &Value, is_bridged: bool) -> Option<String> {
    let problem = match total(queue) {
        None => "does not report its length",
        Some(_) if withheld(queue) > 0 => "has delayed messages or dead letters that cannot be moved yet",
        Some(1..) if queue["state"] == "paused" => "is paused and has messages: run `queues resume` there",
        Some(_) if is_bridged || is_buffer(queue) => return None,
        Some(_) if count(queue, "consumers") > 0 => "has consumers",
        Some(0) => return None,
        Some(_) => "has messages and is not bridged: import and bridge it, empty it, or add --ignore-queue",
    };
    Some(format!("queue {:?} of the old broker {problem}", name_of(queue)))
}
