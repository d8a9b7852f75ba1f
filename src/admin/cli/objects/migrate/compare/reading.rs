//! Reads the counts of both brokers and of the bridges between them.

use super::Direction;
use super::account::{Doubt, Flow, Mark, Record, Side, Tally};
use super::dead_letters::Routes;
use crate::api::{CtlError, segment};
use crate::objects::bridges::name_of;
use crate::objects::migrate::host::{Host, Objects, dead_letter_route, is_stream, setting, total};
use crate::objects::migrate::{count, is_copy, sessions, source_queue, target_queue};
use crate::objects::rows_of;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most sources that `/api/discards` lists.
const MAX_SOURCES: usize = 1000;
/// The settings with which RabbitMQ removes messages without counting them.
const UNCOUNTED: [&str; 3] = ["message-ttl", "max-length", "max-length-bytes"];

/// The queues of one broker.
#[derive(Default)]
pub(in crate::objects::migrate) struct Counts {
    pub(in crate::objects::migrate) queues: Objects,
    sides: BTreeMap<String, Side>,
    is_read: bool,
    is_rabbitmq: bool,
}

impl Counts {
    fn read(host: Option<&Host>) -> Result<Counts, CtlError> {
        let Some(host) = host else { return Ok(Counts::default()) };
        let (queues, is_rabbitmq, mut sides) = (host.queues()?, host.is_rabbitmq(), BTreeMap::new());
        // RabbitMQ counts only what its AMQP 0-9-1 clients do.
        let is_blind = is_rabbitmq
            && (!host.has_statistics()
                || host.connections()?.iter().any(|it| it["protocol"] != "AMQP 0-9-1"));
        for (name, queue) in &queues {
            let side = if is_rabbitmq { of_rabbitmq(host, queue, is_blind)? } else { of_fairlead(queue) };
            sides.insert(name.clone(), Side { is_busy: side.depth.is_none(), ..side });
        }
        for source in discards(host, &queues)?.iter().filter(|it| it["kind"] == "queue") {
            let (side, messages) =
                (sides.entry(name_of(source).to_owned()).or_default(), count(source, "messages"));
            match source["reason"].as_str().unwrap_or_default() {
                // These never entered the queue. The bridge's own are in its `not_stored`.
                "duplicate" | "filtered" | "refused" | "unavailable" => {}
                "rejected" => side.diverted += messages,
                "expired" | "length_limit" | "replaced" | "retention" => side.limited += messages,
                _ => side.lost += messages,
            }
        }
        Ok(Counts { queues, sides, is_read: true, is_rabbitmq })
    }

    fn side(&self, name: &str) -> Side {
        Side { has_counts: self.is_read, ..self.sides.get(name).copied().unwrap_or_default() }
    }

    fn discarded(&self, name: &str) -> u64 {
        self.sides.get(name).map_or(0, |it| it.limited + it.lost)
    }

    fn has_consumers(&self, name: &str) -> bool {
        self.queues.get(name).is_some_and(|queue| count(queue, "consumers") > 0)
    }
}

fn discards(host: &Host, queues: &Objects) -> Result<Vec<Value>, CtlError> {
    let list = |query: &str| {
        let answer = host.api.get(&format!("discards/{}{query}", segment(&host.vhost)))?;
        Ok::<_, CtlError>(rows_of(&answer["sources"]).to_vec())
    };
    let mut all = if host.is_rabbitmq() { Vec::new() } else { list("")? };
    if all.len() >= MAX_SOURCES {
        all.retain(|it| !queues.contains_key(name_of(it)));
        for name in queues.keys() {
            all.extend(list(&format!("?queue={}", segment(name)))?);
        }
    }
    Ok(all)
}

fn of_fairlead(queue: &Value) -> Side {
    let stat = |name| count(&queue["message_stats"], name);
    Side {
        depth: total(queue),
        published: stat("publish"),
        consumed: stat("ack") + stat("deliver_get").saturating_sub(stat("deliver")),
        diverted: stat("dead_lettered"),
        dead_lettered: stat("dead_lettered"),
        ..Side::default()
    }
}

fn of_rabbitmq(host: &Host, queue: &Value, is_blind: bool) -> Result<Side, CtlError> {
    let stat = |name| count(&queue["message_stats"], name);
    let has_limits = UNCOUNTED.iter().any(|key| !setting(queue, key).is_null());
    // The length of a stream includes one record of RabbitMQ's own for each segment after the first.
    let segments = if is_stream(queue) {
        count(&host.api.get(&host.path("queues", name_of(queue)))?, "segments")
    } else {
        0
    };
    Ok(Side {
        depth: total(queue).map(|depth| depth.saturating_sub(segments.saturating_sub(1))),
        published: stat("publish"),
        consumed: stat("deliver_get"),
        is_opaque: is_blind
            || sessions::is_session(name_of(queue))
            || (has_limits && dead_letter_route(queue).is_some()),
        hides_limited: has_limits,
        ..Side::default()
    })
}

pub(super) fn record_of(bridge: &Value) -> Option<Record> {
    Record::deserialize(&bridge["definition"]["migration"]).ok()
}

/// The messages that a bridge has yet to settle. Unlike the length from an API, this fits the bridge's counts.
fn backlog(bridge: &Value, flow: Flow) -> Option<u64> {
    let known = count(bridge, "backlog") + count(bridge, "unconfirmed");
    Some(bridge["backlog_end"].as_u64()?.saturating_sub(flow.settled()).min(known))
}

/// The source, the bridges of its queues, and the target. They are read in the order in which messages pass them.
pub(in crate::objects::migrate) struct Reading {
    pub(in crate::objects::migrate) source: Counts,
    pub(super) bridges: Vec<Value>,
    pub(super) target: Counts,
    /// The routes of the target, which are only needed if one of its queues has discarded messages.
    routes: Option<Routes>,
}

impl Reading {
    pub(super) fn take(direction: Direction<'_>) -> Result<Reading, CtlError> {
        let (source, bridges) = (Counts::read(direction.source())?, direction.queue_bridges()?);
        let target = Counts::read(direction.target())?;
        let has_discards = target.sides.keys().any(|name| target.discarded(name) > 0);
        let routes = direction.target().filter(|_| has_discards).map(Routes::read).transpose()?;
        Ok(Reading { source, bridges, target, routes })
    }

    /// Reads again when the statistics have caught up, and marks the sources that have changed meanwhile.
    pub(super) fn repeat(&self, direction: Direction<'_>) -> Result<Reading, CtlError> {
        std::thread::sleep(direction.statistics_lag());
        let mut later = Reading::take(direction)?;
        let forwarded: BTreeMap<_, _> =
            self.bridges.iter().map(|it| (name_of(it), &it["forwarded"])).collect();
        for (name, side) in &mut later.source.sides {
            side.is_busy |= self.source.sides.get(name) != Some(side);
        }
        let copying = later
            .bridges
            .iter()
            .filter(|it| is_copy(it) && forwarded.get(name_of(it)) != Some(&&it["forwarded"]));
        for name in copying.filter_map(source_queue) {
            later.source.sides.entry(name.to_owned()).or_default().is_busy = true;
        }
        Ok(later)
    }

    fn target_side(&self, name: &str) -> Side {
        let side = self.target.side(name);
        let downstream = self.routes.iter().flat_map(|it| it.downstream(&self.target.queues, name));
        Side {
            lost_downstream: downstream.filter(|it| *it != name).map(|it| self.target.discarded(it)).sum(),
            is_opaque: side.is_opaque || (self.target.is_rabbitmq && self.target.has_consumers(name)),
            // RabbitMQ does not count the messages that end with a queue.
            hides_limited: side.hides_limited || (self.target.is_rabbitmq && side.depth.is_none()),
            ..side
        }
    }

    /// The field `migration` of a bridge that does not exist yet.
    pub(in crate::objects::migrate) fn first_record(&self, from: &str, to: &str) -> Value {
        json!(Record { since: self.first_mark(from, to), ..Record::default() })
    }

    /// The same for a bridge that returns a queue. What the queue has lost since the reading `before` is missing.
    pub(in crate::objects::migrate) fn return_record(&self, queue: &str, before: &Reading) -> Value {
        let since = self.first_mark(queue, queue);
        let left = since.source.lost.saturating_sub(before.source.side(queue).lost);
        let earlier = Tally { left, ..Tally::default() };
        json!(Record { since, is_final: true, earlier, ..Record::default() })
    }

    fn first_mark(&self, from: &str, to: &str) -> Mark {
        let mut source = self.source.side(from);
        source.is_busy |= self.source.has_consumers(from);
        Mark { source, bridge: Flow::default(), target: self.target_side(to) }
    }

    /// Whether RabbitMQ has deleted a source that should have stayed. Its counts end with it, and can hide any loss.
    pub(super) fn has_lost_source(&self, bridge: &Value) -> bool {
        let is_gone = |name: &str| !self.source.queues.contains_key(name) && !sessions::is_session(name);
        self.source.is_rabbitmq
            && bridge["definition"]["delete_with_source"] != true
            && source_queue(bridge).is_some_and(is_gone)
    }

    /// The field `migration` of a bridge that has ended, and starts again because its source was declared again.
    pub(in crate::objects::migrate) fn renewed_record(&self, bridge: &Value) -> Value {
        let mut record = record_of(bridge).unwrap_or_default();
        let mut since = self.mark(bridge);
        // The counts of the source are those of another queue.
        since.source.is_busy = true;
        record.earlier = record.tally(&since);
        record.in_flight = 0;
        json!(Record { since: Mark { bridge: Flow::default(), ..since }, is_final: false, ..record })
    }

    pub(super) fn mark(&self, bridge: &Value) -> Mark {
        let mut flow = Flow::deserialize(bridge).unwrap_or_default();
        // Only a target queue on the node of the bridge is audited, but duplicates are counted for every local one.
        flow.not_stored = flow.not_stored.max(count(bridge, "duplicates"));
        let mut source = self.source.side(source_queue(bridge).unwrap_or_default());
        if !source.has_counts {
            source.depth = backlog(bridge, flow);
            source.is_busy = source.depth.is_none();
        }
        Mark { source, bridge: flow, target: self.target_side(target_queue(bridge).unwrap_or_default()) }
    }

    pub(super) fn tally(&self, bridge: &Value) -> Tally {
        let (mut record, mut now) = (record_of(bridge).unwrap_or_default(), self.mark(bridge));
        // Late statistics of a source that is unused and empty must not turn a loss into a doubt.
        now.source.is_busy &= !(record.is_final && now.source.depth == Some(0));
        if count(bridge, "other_consumers") > 0 && !is_copy(bridge) {
            (record.is_final, now.source.is_busy) = (false, true);
        }
        // A bridge cannot audit a remote queue, in which the messages of other publishers could hide a loss.
        let is_remote = !bridge["definition"]["to"]["remote"].is_null();
        now.target.is_busy |=
            is_remote && now.target.published > record.since.target.published + now.bridge.forwarded;
        // A temporary queue begins to count again whenever its consumer restarts. Its discards are kept by name.
        let is_temporary = bridge["definition"]["delete_with_source"] == true
            && !source_queue(bridge).is_some_and(sessions::is_subscription);
        now.target.is_opaque |= is_temporary && !record.is_final;
        if !is_copy(bridge) {
            return record.tally(&now).with_missing(record.reported_missing);
        }
        // Once retention has removed RabbitMQ's first segment, every segment has a record of its own.
        let target = target_queue(bridge).and_then(|name| self.target.queues.get(name));
        let is_trimmed = self.source.is_rabbitmq && target.is_some_and(|it| count(it, "first_offset") > 0);
        let mut tally = record.tally_of_copy(&now);
        tally.left -= u64::from(is_trimmed && tally.missing() == 1);
        if !tally.doubts.contains(&Doubt::Restart) {
            return tally;
        }
        // Without the bridge's counts, the messages of publishers that have moved look like copies.
        let source = source_queue(bridge).and_then(|name| self.source.queues.get(name));
        let first_offset = |stream: Option<&Value>| stream.and_then(|it| it["first_offset"].as_u64());
        let trimmed = first_offset(target)
            .zip(first_offset(source))
            .map_or(0, |(copy, original)| copy.saturating_sub(original));
        tally.with_missing(trimmed.min(now.source.depth.unwrap_or(0)).max(record.reported_missing))
    }

    /// The record with which a bridge begins its next period. `later` is its status after the target was read.
    pub(super) fn next_record(&self, bridge: &Value, later: &Value, is_final: bool) -> Record {
        let mut since = self.mark(bridge);
        (since.source.depth, since.source.is_busy) =
            (backlog(bridge, since.bridge), bridge["other_consumers"] != 0);
        let taken = count(later, "forwarded") + count(later, "unconfirmed");
        let in_flight = taken.saturating_sub(since.bridge.forwarded);
        Record {
            since,
            is_final,
            in_flight,
            earlier: self.tally(bridge),
            ..record_of(bridge).unwrap_or_default()
        }
    }
}
