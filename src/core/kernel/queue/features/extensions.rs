//! The state of queues that use [`Extensions`], an alternate exchange or a single active consumer.
//!
//! This decides which messages the queue filters out, which headers it adds to deliveries, and when an unused
//! queue is deleted. Thresholds are in `thresholds.rs`.
//!
//! None of this state is logged. It takes effect before commands are created. The settings are part of the
//! declaration, which the catalogue keeps.

use crate::command::{CommandLog, NewEntry, RecordedCommand};
use crate::extensions::{Extensions, TRACE_HEADER};
use crate::ids::{ConnectionId, Time};
use crate::message::{HeadReaders, HeaderValue, Message, MessageView};
use crate::queue::consumers::Consumers;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::features::thresholds::Fullness;
use crate::queue::state::Usage;
use crate::queue::{Contents, Queue, QueueGone, SharedWindows, Turn};
use crate::selector::{COMPARISONS_MOST, MessageProperties, Selector};
use crate::settings::QueueSettings;
use std::sync::Arc;

/// The extensions of a queue. Most queues have none, and pay one pointer.
#[derive(Debug)]
pub(crate) struct Extended(pub(crate) Option<Box<ExtensionState>>);

/// What a queue needs besides the common settings.
#[derive(Debug, Default)]
pub(crate) struct ExtensionState {
    pub(crate) settings: Arc<Extensions>,
    /// Where rejected and displaced messages go if there is no dead-letter exchange.
    alternate: Option<Arc<str>>,
    /// The connection whose session owns the queue.
    owner: Option<ConnectionId>,
    /// When the queue is deleted if nobody uses it; `Time(0)` is never.
    pub(crate) delete_at: Time,
    /// Until when the next single active consumer waits for messages that a cancelled one still holds.
    /// `Time(0)`: it need not wait.
    pub(crate) succession: Time,
    pub(crate) fullness: Fullness,
    /// Only while the queue is being copied: see [`Queue::take_changes`].
    pub(crate) changes: Option<Vec<RecordedCommand>>,
    /// The queue wants only messages that this selects.
    filter: Option<Selector>,
    /// The queue is deleted as soon as it is empty, unless it is used again.
    delete_when_empty: bool,
}

impl ExtensionState {
    fn with(settings: &QueueSettings) -> Box<ExtensionState> {
        let extensions = settings.extensions.clone().unwrap_or_default();
        // The filter was parsed once before, when the queue was declared.
        let filter = extensions.filter.as_deref().and_then(|text| Selector::parse(text).ok().flatten());
        Box::new(ExtensionState {
            settings: extensions,
            filter,
            alternate: settings.alternate.as_deref().map(Arc::from),
            ..ExtensionState::default()
        })
    }
}

impl Extended {
    pub(crate) fn new(settings: &QueueSettings) -> Extended {
        let is_needed =
            settings.extensions.is_some() || settings.alternate.is_some() || settings.single_active_consumer;
        Extended(is_needed.then(|| ExtensionState::with(settings)))
    }

    pub(crate) fn memory(&self) -> usize {
        self.0.as_ref().map_or(0, |_| size_of::<ExtensionState>())
    }

    /// Forgets what only a leader knows.
    pub(crate) fn resign(&mut self) {
        let Some(it) = &mut self.0 else { return };
        (it.owner, it.delete_at, it.delete_when_empty, it.succession, it.fullness) = Default::default();
    }

    /// Whether the queue adds headers to its deliveries.
    #[inline]
    pub(crate) fn adds_headers(&self) -> bool {
        self.extensions().is_some_and(|it| it.sequence_header.is_some() || it.trace_id.is_some())
    }

    /// The extension state, which is created if the queue's settings have not needed it.
    pub(crate) fn extension_state(&mut self) -> &mut ExtensionState {
        self.0.get_or_insert_default()
    }

    #[inline]
    fn extensions(&self) -> Option<&Extensions> {
        self.0.as_ref().map(|extended| &*extended.settings)
    }

    /// Whether a message comes from the connection whose messages the queue does not want.
    fn is_local(&self, consumers: &Consumers, publisher: ConnectionId) -> bool {
        self.extensions().is_some_and(|extensions| extensions.no_local)
            && (self.0.as_ref().is_some_and(|extended| extended.owner == Some(publisher))
                || consumers.exclusive() == Some(publisher))
    }

    /// Whether the queue keeps some messages out.
    pub(crate) fn has_filter(&self) -> bool {
        self.0.as_ref().is_some_and(|it| {
            it.settings.no_local || !it.settings.trace_exclude.is_empty() || it.filter.is_some()
        })
    }

    /// Whether the queue keeps this message out.
    pub(crate) fn excludes(
        &self,
        consumers: &Consumers,
        readers: &HeadReaders,
        entry: &NewEntry<'_>,
    ) -> bool {
        let Some(extended) = &self.0 else { return false };
        self.is_local(consumers, entry.message.publisher)
            || is_excluded(readers, &extended.settings.trace_exclude, &entry.message)
            || extended.filter.as_ref().is_some_and(|filter| !passes(readers, filter, entry))
    }

    /// The message with the headers that the queue adds: its sequence number, and a trace that it was here.
    /// `None` if the queue adds none.
    pub(crate) fn with_queue_headers(
        &self,
        contents: &Contents,
        readers: &HeadReaders,
        entry_index: EntryIndex,
    ) -> Option<Arc<Message>> {
        let extensions = self.extensions().filter(|_| self.adds_headers())?;
        let message = contents.message(entry_index)?;
        let mut marked = None;
        if let Some(header) = &extensions.sequence_header {
            let number = HeaderValue::Number(contents.at(entry_index).sequence.0);
            marked = Some(message.with_header(header, number));
        }
        if let Some(id) = &extensions.trace_id {
            let trace = match trace(readers, &message).filter(|trace| !trace.is_empty()) {
                Some(trace) if is_in_trace(&trace, id) => trace,
                Some(trace) => format!("{trace},{id}"),
                None => id.clone(),
            };
            let message = marked.as_ref().map_or(message, Message::view);
            marked = Some(message.with_header(TRACE_HEADER, HeaderValue::Text(trace.into())));
        }
        marked
    }
}

impl Queue {
    /// Note that a session of this connection owns the queue.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn own(&mut self, connection: ConnectionId) -> Result<(), QueueGone> {
        self.check_usable()?;
        if let Some(extended) = &mut self.extended.0 {
            extended.owner = Some(connection);
        }
        Ok(())
    }

    /// Note that the session that owned the queue has ended. An auto-delete queue without consumers is then
    /// deleted.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn disown<L: CommandLog, W: SharedWindows>(
        &mut self,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        if let Some(extended) = &mut self.extended.0 {
            extended.owner = None;
        }
        self.delete_if_unused(turn);
        self.finish(turn);
        Ok(())
    }

    /// Delete an auto-delete queue that has no consumers any more, perhaps after a delay.
    pub(crate) fn delete_if_unused<L, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self.consumers.len() > 0 || !self.settings.auto_delete {
            return;
        }
        if self.awaits_consumers() {
            self.state.usage = Usage::Abandoned;
            return;
        }
        if self.spares_messages() {
            let is_empty = self.state.contents.is_empty() && self.delayed().messages == 0;
            self.extended.0.iter_mut().for_each(|extended| extended.delete_when_empty = true);
            if !is_empty {
                return;
            }
        }
        match &mut self.extended.0 {
            Some(extended) if extended.settings.auto_delete_delay > 0 => {
                extended.delete_at = turn.now.after_milliseconds(extended.settings.auto_delete_delay);
            }
            _ => turn.effects.delete_me = true,
        }
    }

    /// Whether the queue may have consumers that it does not know yet. It then counts as used.
    #[must_use]
    pub fn awaits_consumers(&self) -> bool {
        self.state.usage != Usage::Known
    }

    /// See [`Queue::awaits_consumers`].
    pub fn await_consumers(&mut self) {
        self.state.usage = Usage::Unknown;
    }

    /// Ends [`Queue::await_consumers`], and makes the decisions that have waited for it.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn know_consumers<L: CommandLog, W: SharedWindows>(
        &mut self,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        let usage = std::mem::replace(&mut self.state.usage, Usage::Known);
        self.touch(turn.now)?;
        if usage == Usage::Abandoned {
            self.delete_if_unused(turn);
        }
        self.tick(turn)
    }

    /// Whether an auto-delete queue is deleted only when it is empty.
    #[must_use]
    pub fn spares_messages(&self) -> bool {
        self.extended.extensions().is_some_and(|extensions| extensions.spares_messages)
    }

    /// Delete an unused queue that was to be deleted only when empty, if it is empty now.
    pub(crate) fn delete_if_empty<L, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let waits = |extended: &ExtensionState| extended.delete_when_empty && extended.delete_at.0 == 0;
        if self.extended.0.as_deref().is_some_and(waits)
            && !self.state.holds_anything()
            && self.check_usable().is_ok()
        {
            self.delete_if_unused(turn);
        }
    }

    /// Note that the queue is in use.
    pub(crate) fn mark_used(&mut self, now: Time) {
        self.last_used = now;
        if self.consumers.len() > 0
            && let Some(extended) = &mut self.extended.0
        {
            extended.delete_when_empty = false;
        }
        if let Some(extended) = &mut self.extended.0
            && extended.delete_at.0 != 0
        {
            extended.delete_at = match self.consumers.len() {
                0 => now.after_milliseconds(extended.settings.auto_delete_delay),
                _ => Time(0),
            };
        }
    }

    /// When the auto-delete delay of an unused queue ends; `Time(0)` is never.
    pub(crate) fn delete_time(&self) -> Time {
        let extended = self.extended.0.as_ref().filter(|_| !self.state.emptying && !self.awaits_consumers());
        extended.map_or(Time(0), |extended| extended.delete_at)
    }

    /// Where rejected and displaced messages go, and all messages when the queue is deleted.
    #[must_use]
    pub fn alternate_exchange(&self) -> Option<&Arc<str>> {
        self.extended.0.as_ref()?.alternate.as_ref()
    }
}

/// Whether a trace has that name. Blanks do not count.
fn is_in_trace(trace: &str, name: &str) -> bool {
    trace.split([',', ' ']).any(|other| other == name)
}

/// Whether the queue's filter lets the message in. A message that exhausts the budget passes, because it may
/// match, and dropping it cannot be undone.
fn passes(readers: &HeadReaders, filter: &Selector, entry: &NewEntry<'_>) -> bool {
    let (message, expires) = (entry.message, entry.expires);
    let properties = MessageProperties { message, readers, redelivered: false, expires };
    let mut budget = COMPARISONS_MOST;
    filter.selects_within(&properties, &mut budget) || budget == 0
}

/// Whether the trace of the message has one of these names.
fn is_excluded(readers: &HeadReaders, ways: &[String], message: &MessageView<'_>) -> bool {
    !ways.is_empty()
        && trace(readers, message).is_some_and(|trace| ways.iter().any(|way| is_in_trace(&trace, way)))
}

/// The trace header of a message: the names of queues or brokers that it has passed.
fn trace(readers: &HeadReaders, message: &MessageView<'_>) -> Option<String> {
    let trace = readers.of(message.origin).header(message.head, TRACE_HEADER)?;
    Some(String::from_utf8_lossy(trace.as_bytes()?).into_owned())
}
