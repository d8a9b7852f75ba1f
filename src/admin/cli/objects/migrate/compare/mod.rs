//! The comparison of both brokers that ends each move, and that `--check` prints.
//!
//! - `objects`: queues, exchanges, bindings, policies and stored offsets.
//! - `reading`: the counts of both brokers and of the bridges. `account`: what they prove about one queue.
//! - `dead_letters`: the queues in which the dead letters of a target can be lost.

mod account;
mod dead_letters;
mod objects;
mod reading;

use super::host::{Host, is_shared, routes_by_own_keys, total};
use super::protocols::may_convert;
use super::{Migrate, has_ended, is_copy, is_forward, is_return, retained, source_queue, target_queue};
use crate::api::CtlError;
use crate::objects::Call;
use crate::objects::bridges::{name_of, path_of};
use crate::table;
use account::Record;
pub(super) use reading::Reading;
use reading::record_of;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const COLUMNS: [&str; 7] = ["queue", "left", "forwarded", "parked", "stored", "missing", "remaining"];
/// The most queues that a line of text names. The JSON has all.
const MAX_NAMED: usize = 10;
const CONVERTED: &str =
    "whether RabbitMQ changes messages that were published over another protocol than the bridge's";
const LAST_BATCHES: &str =
    "whether a stream that is shorter than its copy ends with compressed batches, which are not copied";
const HIDDEN_KEYS: &str = "whether messages had BCC keys, by which their dead letters are no longer routed";

/// The two brokers, and which of them receives the messages.
#[derive(Clone, Copy)]
pub(super) struct Direction<'a> {
    pub(super) options: &'a Migrate,
    pub(super) new: &'a Host,
    pub(super) old: Option<&'a Host>,
    pub(super) is_return: bool,
}

/// What a comparison has found.
#[derive(Default)]
pub(super) struct Comparison {
    counts: Vec<Value>,
    /// The name by which an operator accepts each, and its description.
    pub(super) differences: Vec<(String, String)>,
    /// Each subject with the queues that it concerns.
    not_checked: BTreeMap<String, Vec<String>>,
}

/// `--check`.
pub(super) fn run(call: &Call<'_>, direction: Direction<'_>) -> Result<String, CtlError> {
    let mut found = direction.compare_objects()?;
    direction.compare_counts(&mut found)?;
    retained::preview(direction, &mut found)?;
    found.judge(direction.options, call)?;
    Ok(found.report(direction.options, call, json!({}), "no unexplained difference", &[]))
}

impl<'a> Direction<'a> {
    pub(super) fn source(self) -> Option<&'a Host> {
        if self.is_return { Some(self.new) } else { self.old }
    }

    pub(super) fn target(self) -> Option<&'a Host> {
        if self.is_return { self.old } else { Some(self.new) }
    }

    fn queue_bridges(self) -> Result<Vec<Value>, CtlError> {
        let is_chosen = if self.is_return { is_return } else { is_forward };
        self.new.started_bridges(|it| is_chosen(it) && source_queue(it).is_some())
    }

    fn statistics_lag(self) -> Duration {
        self.old.unwrap_or(self.new).statistics_lag()
    }

    pub(super) fn read(self) -> Result<Reading, CtlError> {
        Reading::take(self)
    }

    /// A reading that knows which sources are in use.
    pub(super) fn read_twice(self) -> Result<Reading, CtlError> {
        if self.old.is_some() { self.read()?.repeat(self) } else { self.read() }
    }

    /// Statistics lag, so a new loss counts only if a later reading shows it too.
    fn read_for_tallies(self) -> Result<Reading, CtlError> {
        let reading = self.read()?;
        let has_new_loss =
            |it| reading.tally(it).missing() > record_of(it).map_or(0, |it| it.earlier.missing());
        if reading.bridges.iter().any(has_new_loss) { reading.repeat(self) } else { Ok(reading) }
    }

    /// A change of only this field does not reconnect the bridge.
    fn store(self, bridge: &Value, record: &Record) -> Result<(), CtlError> {
        let mut definition = bridge["definition"].clone();
        definition["migration"] = json!(record);
        self.new.api.put(&path_of(bridge), &definition).map(drop)
    }

    /// Records when the new bridges began to count, so that a restart is noticed.
    pub(super) fn record_starts(self) -> Result<(), CtlError> {
        for bridge in self.queue_bridges()?.iter().filter(|it| it["started_at"].is_u64() && !has_ended(it)) {
            if let Some(mut record) = record_of(bridge).filter(|it| it.since.bridge.started_at.is_none()) {
                record.since.bridge.started_at = bridge["started_at"].as_u64();
                self.store(bridge, &record)?;
            }
        }
        Ok(())
    }

    /// Stores the results so far, which then survive a restart, and begins a period.
    pub(super) fn begin_period(self, is_final: bool) -> Result<(), CtlError> {
        let reading = self.read_for_tallies()?;
        let later = self.new.objects("bridges")?;
        // A new definition would start a bridge that has ended, and reset its counts.
        let mut recorded =
            reading.bridges.iter().filter(|it| !is_copy(it) && !has_ended(it) && record_of(it).is_some());
        recorded.try_for_each(|bridge| {
            let status = later.get(name_of(bridge)).unwrap_or(bridge);
            self.store(bridge, &reading.next_record(bridge, status, is_final))
        })
    }

    /// Stores a loss for which `--finish` is about to fail, so that a restart cannot take the place of `--accept`.
    fn record_loss(self, bridge: &Value, missing: u64) -> Result<(), CtlError> {
        let name = format!("messages:{}", source_queue(bridge).unwrap_or_default());
        let fails = self.options.finish && !self.options.accept.contains(&name);
        match record_of(bridge) {
            Some(record) if fails && !has_ended(bridge) && record.reported_missing != missing => {
                self.store(bridge, &Record { reported_missing: missing, ..record })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn compare_objects(self) -> Result<Comparison, CtlError> {
        let mut found = Comparison::default();
        objects::compare(self, &mut found)?;
        Ok(found)
    }

    pub(super) fn compare_counts(self, found: &mut Comparison) -> Result<(), CtlError> {
        let (reading, mut bridged) = (self.read_for_tallies()?, BTreeSet::new());
        let (kind, direction) = if self.is_return { ("returned", "back") } else { ("messages", "forward") };
        for bridge in &reading.bridges {
            let (name, tally) = (source_queue(bridge).unwrap_or_default(), reading.tally(bridge));
            bridged.extend([name].into_iter().chain(target_queue(bridge)));
            // The old broker still has all messages of a stream.
            if self.options.ignores(name) || (self.options.abandon && is_copy(bridge)) {
                continue;
            }
            let (missing, left) = (tally.missing(), tally.left);
            if missing > 0 {
                self.record_loss(bridge, missing)?;
                found.differs(kind, name, format!("{missing} of {left} messages are missing"));
            } else if reading.has_lost_source(bridge) {
                found.differs(kind, name, "an unknown number of messages ended with the source".to_owned());
            }
            if tally.forwarded > 0 && reading.target.queues.get(name).is_some_and(routes_by_own_keys) {
                found.not_checked(HIDDEN_KEYS, vec![name.to_owned()]);
            }
            tally.doubts.iter().for_each(|doubt| found.not_checked(doubt.text(), vec![name.to_owned()]));
            let old_queue = self.source().zip(reading.source.queues.get(name));
            if old_queue.is_some_and(|(old, queue)| may_convert(old, queue, bridge)) {
                found.not_checked(CONVERTED, vec![name.to_owned()]);
            }
            found.counts.push(json!({
                "queue": name, "direction": direction, "left": left, "forwarded": tally.forwarded, "parked": tally.parked,
                "stored": tally.stored, "missing": missing,
                "remaining": reading.mark(bridge).source.depth.filter(|_| !is_copy(bridge)),
            }));
        }
        if self.options.abandon && !self.is_return {
            return Ok(());
        }
        // A deleted bridge takes its records with it. Only a queue with messages gets a bridge for their return.
        let of_source =
            reading.source.queues.iter().filter(|(_, it)| !self.is_return || total(it) != Some(0));
        let all = of_source.chain(reading.target.queues.iter().filter(|_| !self.is_return));
        let unbridged = all.filter(|(name, it)| is_shared(it) && !bridged.contains(name.as_str()));
        for name in BTreeSet::from_iter(unbridged.map(|(name, _)| name)) {
            found.not_checked("the messages of queues without a bridge", vec![name.clone()]);
        }
        if self.source().is_some_and(|it| it.is_rabbitmq() && it.listens_for("stream")) {
            for bridge in reading.bridges.iter().filter(|it| is_copy(it)) {
                let name = source_queue(bridge).unwrap_or_default();
                // RabbitMQ reports no offsets, and a gap shows only between two deliveries.
                if reading.mark(bridge).source.depth < Some(reading.tally(bridge).stored) {
                    found.not_checked(LAST_BATCHES, vec![name.to_owned()]);
                }
                found.not_checked("the filter values of RabbitMQ's stream protocol", vec![name.to_owned()]);
            }
        }
        if !self.options.ignore_queue.is_empty() {
            found.not_checked("the ignored queues", self.options.ignore_queue.clone());
        }
        Ok(())
    }
}

impl Comparison {
    pub(super) fn differs(&mut self, kind: &str, object: &str, detail: String) {
        self.differences.push((format!("{kind}:{object}"), detail));
    }

    pub(super) fn not_checked(&mut self, subject: &str, queues: Vec<String>) {
        self.not_checked.entry(subject.to_owned()).or_default().extend(queues);
    }

    /// Fails with the report unless the operator has accepted every difference.
    pub(super) fn judge(&self, options: &Migrate, call: &Call<'_>) -> Result<(), CtlError> {
        let open: Vec<_> =
            self.differences.iter().filter(|(name, _)| !options.accept.contains(name)).collect();
        let Some((name, detail)) = open.first() else { return Ok(()) };
        Err(CtlError::Unmet {
            output: self.report(
                options,
                call,
                json!({}),
                &format!("unexplained differences: {}", open.len()),
                &[],
            ),
            reason: format!(
                "the brokers differ in {name:?}: {detail}; fix each difference, or add --accept NAME"
            ),
        })
    }

    /// The output of a step: the comparison, the result and the warnings.
    pub(super) fn report(
        &self,
        options: &Migrate,
        call: &Call<'_>,
        mut result: Value,
        summary: &str,
        warnings: &[String],
    ) -> String {
        let row = |(name, detail): &(String, String)| json!({ "name": name, "accepted": options.accept.contains(name), "difference": detail });
        let differences: Vec<_> = self.differences.iter().map(row).collect();
        let columns: Vec<_> = COLUMNS.into_iter().chain(options.abandon.then_some("direction")).collect();
        let tables = [(&columns[..], &self.counts), (&["name", "accepted", "difference"], &differences)];
        let tables = tables.into_iter().filter(|(_, rows)| !rows.is_empty());
        let mut text: String = tables.map(|(columns, rows)| table::render(columns, rows) + "\n").collect();
        for (subject, queues) in &self.not_checked {
            text += &format!("not checked: {subject}{}\n", listed(queues));
        }
        result["verified"] = json!(differences.is_empty() && self.not_checked.is_empty());
        result["counts"] = json!(self.counts);
        result["differences"] = json!(differences);
        result["not_checked"] = self
            .not_checked
            .iter()
            .map(|(subject, queues)| json!({ "subject": subject, "queues": queues }))
            .collect();
        super::report(call, result, text + summary, warnings)
    }
}

fn listed(queues: &[String]) -> String {
    let names: Vec<_> = queues.iter().take(MAX_NAMED).map(|name| format!("{name:?}")).collect();
    match queues.len() {
        0 => String::new(),
        1..=MAX_NAMED => format!(": {}", names.join(", ")),
        all => format!(": {} and {} more", names.join(", "), all - MAX_NAMED),
    }
}
