//! `--finish`: waits until the old broker is unused, moves its backlog, and deletes the bridges once it is empty and
//! the comparison finds no difference.
//!
//! The first wait changes nothing. The move sets `when: always` on the bridges that have a backlog, and a failure
//! sets them back.

use super::compare::{Comparison, Direction};
use super::host::{Host, is_buffer};
use super::survey::Survey;
use super::waiting::{POLL_EVERY, Waiter, leaving};
use super::{Migrate, count, has_ended, is_copy, is_forward, retained, source_queue, source_vhost, unmet};
use crate::api::CtlError;
use crate::objects::Call;
use crate::objects::bridges::{name_of, path_of};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// A deleted bridge stops within 4 s, and then tries for 10 s to delete its buffer.
const CLEANUP_TIME: Duration = Duration::from_secs(15);
const UNVERIFIED: &str = "without --old-api, this command cannot see unacknowledged or delayed messages, prepared \
                          transactions, or queues that exist only on the old broker: check that the old broker is empty \
                          before you stop it";

struct Finish<'a> {
    options: &'a Migrate,
    new: &'a Host,
    old: Option<Host>,
    call: &'a Call<'a>,
    waiter: Waiter,
    is_moving: bool,
}

pub(super) fn run(options: &Migrate, call: &Call<'_>, new: &Host) -> Result<String, CtlError> {
    let bridges = new.bridges(is_forward)?;
    if bridges.is_empty() {
        return Err(unmet(format!(
            "virtual host {:?} has no migration, or it is finished already",
            new.vhost
        )));
    }
    let old = options.old_host(new, bridges.iter().find_map(source_vhost))?;
    let mut finish =
        Finish { options, new, old, call, waiter: Waiter::new(options.timeout)?, is_moving: false };
    // An earlier command may have been killed during its move.
    finish.restore_pace()?;
    let survey = finish.empty_old_broker().map_err(|error| finish.undo(error))?;
    let found = finish.compare(&survey).map_err(|error| finish.undo(error))?;
    retained::finish(new).map_err(|error| finish.undo(error))?;
    let deleted = survey.bridges.iter().filter(|it| is_forward(it)).count();
    let (has_api, mut warnings) = (finish.old.is_some(), survey.warnings());
    warnings.extend(delete_bridges(new, finish.old.as_ref(), &new.bridges(is_forward)?)?);
    warnings.extend((!has_api).then(|| UNVERIFIED.to_owned()));
    let result =
        if has_api { "the migration is finished" } else { "the bridged queues have no ready messages" };
    let summary = format!("{result}; deleted bridges: {deleted}");
    Ok(found.report(options, call, json!({ "deleted": deleted }), &summary, &warnings))
}

/// Deletes bridges from the old broker, and returns a warning for each buffer that stays there.
pub(super) fn delete_bridges(
    new: &Host,
    old: Option<&Host>,
    bridges: &[Value],
) -> Result<Vec<String>, CtlError> {
    bridges.iter().try_for_each(|bridge| new.delete("bridges", name_of(bridge)))?;
    let (Some(old), began) = (old.filter(|_| !bridges.is_empty()), Instant::now()) else {
        return Ok(Vec::new());
    };
    loop {
        let buffers: Vec<_> = old.queues()?.into_values().filter(is_buffer).collect();
        if buffers.is_empty() || began.elapsed() >= CLEANUP_TIME {
            let warning =
                |it| format!("buffer {:?} is still on the old broker: delete it there", name_of(it));
            return Ok(buffers.iter().map(warning).collect());
        }
        std::thread::sleep(POLL_EVERY);
    }
}

impl<'a> Finish<'a> {
    fn direction(&self) -> Direction<'_> {
        Direction { options: self.options, new: self.new, old: self.old.as_ref(), is_return: false }
    }

    fn compare(&self, earlier: &Survey<'_>) -> Result<Comparison, CtlError> {
        let mut found = self.direction().compare_objects()?;
        retained::copy(self.direction(), &mut found)?;
        self.direction().compare_counts(&mut found)?;
        found.judge(self.options, self.call)?;
        // The comparison can take a while, and the buffers are about to be deleted.
        let survey = Survey::take(self.options, self.new, self.old.as_ref())?;
        survey
            .obstacles()
            .into_iter()
            .chain(survey.remainder())
            .chain(survey.arrivals(earlier))
            .next()
            .map_or(Ok(found), |reason| Err(unmet(reason)))
    }

    /// Returns the reading that shows the old broker unused and empty.
    fn empty_old_broker(&mut self) -> Result<Survey<'a>, CtlError> {
        let (mut unused_since, mut empty_since, mut previous) = (None, None, None);
        loop {
            let survey = Survey::take(self.options, self.new, self.old.as_ref())?;
            let (mut reasons, remainder) = (survey.obstacles(), survey.remainder());
            reasons.extend(previous.iter().flat_map(|previous| survey.arrivals(previous)));
            let has_held = |since: &mut Option<Instant>, holds: bool| {
                *since = holds.then(|| since.unwrap_or_else(Instant::now));
                since.is_some_and(|since| since.elapsed() >= survey.settling_time())
            };
            if has_held(&mut empty_since, reasons.is_empty() && remainder.is_empty()) {
                return Ok(survey);
            }
            if has_held(&mut unused_since, reasons.is_empty()) && !self.is_moving && !remainder.is_empty() {
                self.direction().compare_objects()?.judge(self.options, self.call)?;
                self.is_moving = true;
                self.direction().begin_period(true)?;
                self.waiter.begin_move();
                // The survey has the definitions without their new records.
                continue;
            }
            if self.is_moving {
                if let Some(consumer) = survey.old_consumers().next() {
                    return Err(unmet(consumer));
                }
                survey.paced_with_backlog().try_for_each(|bridge| self.set_when(bridge, "always"))?;
                reasons.extend(remainder);
            }
            self.waiter.pause(&reasons)?;
            previous = Some(survey);
        }
    }

    /// A change of only this field does not reconnect the bridge. The masked password keeps the stored one.
    fn set_when(&self, bridge: &Value, when: &str) -> Result<(), CtlError> {
        let mut definition = bridge["definition"].clone();
        definition["when"] = json!(when);
        self.new.api.put(&path_of(bridge), &definition).map(drop)
    }

    fn restore_pace(&self) -> Result<(), CtlError> {
        let queues = self.new.queues()?;
        // The old broker would delete an auto-delete queue with its backlog if its only consumer stopped.
        let must_continue = |bridge: &Value| {
            let queue = source_queue(bridge).and_then(|name| queues.get(name));
            queue.is_some_and(|it| it["auto_delete"] == true) && count(bridge, "other_consumers") == 0
        };
        let is_switched =
            |it: &Value| source_queue(it).is_some() && !is_copy(it) && it["definition"]["when"] == "always";
        let switched = self
            .new
            .bridges(|it| is_forward(it) && is_switched(it) && !must_continue(it) && !has_ended(it))?;
        switched.iter().try_for_each(|bridge| self.set_when(bridge, "consumers"))
    }

    fn undo(&self, error: CtlError) -> CtlError {
        let state = if !self.is_moving {
            "nothing was changed, and you can repeat the command"
        } else if self.restore_pace().is_ok() {
            if let Err(error) = self.direction().begin_period(false) {
                eprintln!("cannot record the counts of the move: {error}");
            }
            "the messages that were moved stay on this broker; repeat the command to continue"
        } else {
            "some bridges still move every message; repeat the command"
        };
        leaving(error, state)
    }
}
