//! Flow control and alerts: a queue that fills up stops its publishers, and notifies its listeners.
//!
//! Unsettled messages count too: see [`Contents::ready_and_unsettled`].

use super::extensions::ExtensionState;
use crate::command::NewEntry;
use crate::effect::{Crossing, Effects, Flow};
use crate::extensions::{Alerts, Hysteresis, Marks};
use crate::ids::Time;
use crate::queue::features::extensions::Extended;
use crate::queue::{Contents, Queue, Volume};

/// The state that was last told to publishers and listeners.
#[derive(Debug, Default)]
pub(crate) struct Fullness {
    /// Publishers have to wait.
    stopped: bool,
    /// The number of messages has reached its alert mark.
    messages: bool,
    /// The number of bytes has reached its alert mark.
    bytes: bool,
    /// When listeners for the older kind of alert were last told.
    told: Option<Time>,
}

impl Fullness {
    /// Stop or resume publishers.
    fn update_flow(&mut self, volume: Volume, flow: &Hysteresis, effects: &mut Effects) {
        if self.stopped {
            // The queue must be below both marks.
            self.stopped = is_beyond(volume.messages, flow.messages.map(|marks| marks.down))
                || is_beyond(volume.bytes, flow.bytes.map(|marks| marks.down));
            if !self.stopped {
                effects.flow = Some(Flow::Resumed);
            }
        } else {
            self.stopped = volume.messages > flow.messages.map_or(u64::MAX, |marks| marks.up)
                || volume.bytes > flow.bytes.map_or(u64::MAX, |marks| marks.up);
            if self.stopped {
                effects.flow = Some(Flow::Stopped);
            }
        }
    }

    /// Tell listeners which alert marks were crossed.
    fn update_alerts(&mut self, volume: Volume, alerts: &Alerts, now: Time, effects: &mut Effects) {
        let Hysteresis { messages, bytes } = alerts.marks;
        for (figure, marks, was) in
            [(volume.messages, messages, &mut self.messages), (volume.bytes, bytes, &mut self.bytes)]
        {
            let Some(Marks { up, down }) = marks else { continue };
            let is = if *was { figure > down } else { figure >= up };
            if is == std::mem::replace(was, is) {
                continue;
            }
            let due = |gap: u64| self.told.is_none_or(|told| told.after_milliseconds(gap) <= now);
            let repeats = is && alerts.repeat_gap.is_some_and(due);
            if repeats {
                self.told = Some(now);
            }
            effects.crossings.push(Crossing { upward: is, volume, legacy: repeats });
        }
    }
}

/// Whether a figure is at the lower mark or above it. A mark of 0 asks for an empty queue.
fn is_beyond(figure: u64, down: Option<u64>) -> bool {
    down.is_some_and(|down| figure >= down.max(1))
}

impl Extended {
    /// Compare how full the queue is with its thresholds. Each step ends with this.
    #[inline(never)]
    pub(crate) fn check_thresholds(&mut self, contents: &Contents, now: Time, effects: &mut Effects) {
        let volume = contents.ready_and_unsettled();
        if let Some(extended) = self.0.as_mut() {
            let ExtensionState { settings, fullness, .. } = &mut **extended;
            fullness.update_flow(volume, &settings.flow, effects);
            fullness.update_alerts(volume, &settings.alerts, now, effects);
        }
    }

    /// Compares the messages that the log has just applied with the alert thresholds. A replicated queue gets them some
    /// time after their publish, so a consumer that subscribed later could take them before the end of the step.
    pub(crate) fn check_alerts_before_dispatch(
        &mut self,
        contents: &Contents,
        now: Time,
        effects: &mut Effects,
    ) {
        let volume = contents.ready_and_unsettled();
        if let Some(extended) = self.0.as_mut() {
            let ExtensionState { settings, fullness, .. } = &mut **extended;
            fullness.update_alerts(volume, &settings.alerts, now, effects);
        }
    }

    /// The index of the first publish of a batch whose confirm has to wait, or `None` if publishers need not. `stored` has
    /// the entries that the queue has let in, and `end` is the length of the batch.
    pub(crate) fn first_withheld<'e>(
        &self,
        contents: &Contents,
        stored: impl DoubleEndedIterator<Item = (usize, &'e NewEntry<'e>)>,
        (end, was_stopped): (usize, bool),
    ) -> Option<u32> {
        let Hysteresis { messages, bytes } = self.0.as_ref().filter(|it| it.fullness.stopped)?.settings.flow;
        let most = (messages.map_or(u64::MAX, |it| it.up), bytes.map_or(u64::MAX, |it| it.up));
        let mut volume = contents.ready_and_unsettled();
        let withheld = stored.rev().take_while(|(_, entry)| {
            let is_above = volume.messages > most.0 || volume.bytes > most.1;
            volume.messages = volume.messages.saturating_sub(1);
            volume.bytes = volume.bytes.saturating_sub(contents.size_of(&entry.message));
            was_stopped || is_above
        });
        u32::try_from(withheld.last().map_or(end, |(at, _)| at)).ok()
    }
}

impl Queue {
    /// Whether publishers have to wait.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.check_usable().is_ok()
            && self.extended.0.as_ref().is_some_and(|extended| extended.fullness.stopped)
    }
}
