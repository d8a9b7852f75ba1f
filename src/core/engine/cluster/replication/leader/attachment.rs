//! A leader's conversation with one source: its guests, the numbers of its records, and the output that waits
//! for a commit.

use super::deferred::DeferredRequests;
use super::output::{HeldOutput, SortedResponses};
use super::queues::LedQueues;
use super::transactions::LedTransactions;
use crate::cluster::group::ledger::{expects_answer, refusal_of};
use crate::cluster::group::route::{Route, send};
use crate::cluster::link::peer::Peer;
use crate::cluster::replication::member::Scope;
use crate::cluster::serving::Serving;
use crate::cluster::wire::calls::{Call, Returned};
use crate::cluster::wire::group::{Claims, GroupMessage, GuestClaim, ToSource};
use crate::cluster::wire::{Reader, Record, ToGuest};
use crate::model::Place;
use crate::store::group::{Conversation, GroupState, Item, OpenEntry};
use bytes::Bytes;
use fairlead_cluster_api::{LinkEnd, RunId, Unreadable};
use fairlead_kernel::session::Request;
use std::sync::Arc;
use std::task::{Context, Poll};

pub(super) struct Attachment {
    source: RunId,
    route: Route,
    conversation: Conversation,
    entry: Arc<OpenEntry>,
    stage: Stage,
    /// The earlier conversation whose deliveries the source still holds.
    continues: Option<Conversation>,
    /// Takes the responses of `serving`.
    responses: Arc<Peer>,
    serving: Option<Serving>,
    deferred: DeferredRequests,
    /// The number of the last executed record.
    last: u64,
    /// The number up to which the source knows that its records are committed.
    acknowledged: u64,
    /// Whether the log has to note `last`.
    has_progress: bool,
    held: HeldOutput,
}

enum Stage {
    Announced,
    Claimed(Box<Claims>),
    Restored,
    /// The source gets nothing beyond the output that is held.
    Closed,
}

/// Whether a record must not be executed twice.
fn has_lasting_effect(record: &Record) -> bool {
    matches!(
        record,
        Record::Publish(_)
            | Record::Call(..)
            | Record::ToGuest(
                _,
                ToGuest::End(_)
                    | ToGuest::Receipt(_)
                    | ToGuest::Request { request: Request::Settle { .. } | Request::Modify { .. }, .. }
            )
    )
}

impl Attachment {
    pub(super) fn announce(
        scope: Scope<'_>,
        entry: &Arc<OpenEntry>,
        (source, route): (RunId, Route),
        conversation: Conversation,
    ) -> Attachment {
        let responses = Arc::new(Peer::new(
            Place::Group(scope.group.id()),
            Arc::default(),
            scope.node.services.runtime().memory(),
        ));
        let mut held = HeldOutput::default();
        // The number and the kept responses are filled in when everything before is applied.
        held.hold(entry, ToSource::Leads(0));
        Attachment {
            source,
            route,
            conversation,
            entry: Arc::clone(entry),
            stage: Stage::Announced,
            continues: None,
            responses,
            serving: None,
            deferred: DeferredRequests::default(),
            last: 0,
            acknowledged: 0,
            has_progress: false,
            held,
        }
    }

    pub(super) fn conversation(&self) -> Conversation {
        self.conversation
    }

    pub(super) fn uses(&self, route: &Route) -> bool {
        match (&self.route, route) {
            (Route::Link(own), Route::Link(other)) => Arc::ptr_eq(own, other),
            (own, other) => matches!((own, other), (Route::Here, Route::Here)),
        }
    }

    pub(super) fn set_claims(&mut self, claims: Claims) {
        if let Stage::Announced = self.stage {
            self.stage = Stage::Claimed(claims.into());
        }
    }

    /// The claims, if they have arrived and are not restored yet.
    pub(super) fn claims(&self) -> Option<&Claims> {
        if let Stage::Claimed(claims) = &self.stage { Some(claims) } else { None }
    }

    pub(super) fn is_silent(&self) -> bool {
        matches!(self.stage, Stage::Announced)
    }

    /// Accepts the deliveries in the source's claims.
    pub(super) fn continue_attachment(&mut self, attachment: Conversation) {
        self.continues = Some(attachment);
    }

    /// Begins to serve a source that has sent its claims. Returns them, without the deliveries if those are
    /// void.
    pub(super) fn begin_serving(&mut self, scope: Scope<'_>) -> Option<(Claims, &mut Serving)> {
        self.claims()?;
        let Stage::Claimed(mut claims) = std::mem::replace(&mut self.stage, Stage::Restored) else {
            return None;
        };
        if self.continues.is_none() {
            claims.guests.values_mut().for_each(GuestClaim::void);
            self.entry.add(&Item::Attached(self.source, self.conversation));
        }
        self.held.hold(&self.entry, ToSource::Restored(self.continues.unwrap_or(self.conversation)));
        let serving = Serving::new(
            &scope.node.services,
            &scope.context.server,
            &self.responses,
            Some(scope.group.id()),
        );
        Some((*claims, self.serving.insert(serving)))
    }

    pub(super) fn serving(&mut self) -> Option<&mut Serving> {
        self.serving.as_mut()
    }

    /// Executes the records of a source. `applied` is the number of the last applied entry, or `None` if
    /// requests have to wait because the queues are paused.
    pub(super) fn take_input(
        &mut self,
        scope: Scope<'_>,
        transactions: &mut LedTransactions,
        applied: Option<u64>,
        (first, acknowledged): (u64, u64),
        records: &[u8],
    ) -> Result<(), Unreadable> {
        let (Stage::Restored, Some(serving)) = (&self.stage, &mut self.serving) else { return Ok(()) };
        let mut records = Reader::new(records);
        (self.last, self.acknowledged) = (first.saturating_sub(1), acknowledged);
        while !records.rest.is_empty() {
            let (record, messages) = records.record()?;
            self.last += 1;
            self.has_progress |= has_lasting_effect(&record);
            if let Record::Call(number, Call::Transaction(step)) = record {
                let result = transactions.execute(scope, serving, step, messages)?;
                self.responses.send(Record::Return(number, result.map(Returned::of_step)));
            } else if matches!(record, Record::ToGuest(connection, _) if serving.guest(connection).is_none())
            {
                // The client is left from an earlier incarnation of its node, and cannot end before it has an answer.
                refusal_of(&record)
                    .filter(|_| expects_answer(&record))
                    .map(|refusal| self.responses.send(refusal));
            } else if let Some(record) = self.deferred.defer(record, &self.entry, scope.now) {
                serving.take(record, messages, scope.now)?;
            } else if let Some(applied) = applied {
                self.deferred.run_last(scope, serving, applied);
            }
        }
        Ok(())
    }

    pub(super) fn run_deferred(&mut self, scope: Scope<'_>, applied: u64) {
        self.serving.iter_mut().for_each(|serving| self.deferred.run(scope, serving, applied));
    }

    /// Takes what the guests have to say, and logs what must survive a failover.
    pub(super) fn collect_output(&mut self, scope: Scope<'_>, queues: &mut LedQueues) {
        let (Stage::Restored, Some(serving)) = (&self.stage, &mut self.serving) else { return };
        let (context, mut responses) =
            (&mut Context::from_waker(scope.group.waker()), SortedResponses::default());
        serving.poll(context);
        loop {
            serving.send_ready();
            let Poll::Ready(frame) = self.responses.poll_frame(context) else { break };
            frame.inspect(|frame| responses.add(frame));
        }
        serving.take_delivered().for_each(|(queue, sequence)| queues.note_delivered(queue, sequence));
        if std::mem::take(&mut self.has_progress) || !responses.to_keep.is_empty() {
            self.entry.add(&Item::Progress {
                source: self.source,
                last: self.last,
                acknowledged: self.acknowledged,
            });
            responses
                .to_keep
                .drain(..)
                .for_each(|response| self.entry.add(&Item::Keep(self.source, response)));
        } else if responses.is_empty() {
            return;
        }
        self.held.hold_responses(&self.entry, responses, self.last);
    }

    /// Sends the output whose entries are applied.
    pub(super) fn release_output(&mut self, scope: Scope<'_>, state: &GroupState) {
        while let Some((message, records)) = self.held.release(state.number) {
            if let (ToSource::Leads(_), Some(source)) = (&message, state.sources.get(&self.source)) {
                let kept: Bytes = source.kept.iter().flat_map(|(_, response)| response).copied().collect();
                self.send(scope, ToSource::Leads(source.last), &kept);
            } else {
                self.send(scope, message, &records);
            }
        }
    }

    fn send(&self, scope: Scope<'_>, message: ToSource, records: &Bytes) {
        match &self.route {
            Route::Link(peer) => {
                send(peer, scope.group.id(), GroupMessage::ToSource(self.conversation, message), records)
            }
            Route::Here => {
                if let Err(error) = scope.group.tell_source(
                    scope.node.link_scope(),
                    (self.conversation, Route::Here),
                    message,
                    Reader::sharing(records),
                ) {
                    tracing::error!(group = scope.group.id().0, %error, "cannot read this node's own responses");
                }
            }
        }
    }

    /// Ends the output for a handover.
    pub(super) fn close(&mut self) {
        let was_restored = matches!(std::mem::replace(&mut self.stage, Stage::Closed), Stage::Restored);
        // The next leader then does not need the claims of this source, which may be shutting down.
        if was_restored && self.serving.as_ref().is_some_and(|serving| !serving.has_guests()) {
            self.entry.add(&Item::Detached(self.source));
        }
        self.held.hold(&self.entry, ToSource::Closed { complete: was_restored });
    }

    /// Requeues the source's deliveries. Its claims to them are void from here on.
    pub(super) fn end_conversation(&mut self, scope: Scope<'_>) {
        self.stage = Stage::Closed;
        if let Some(serving) = self.serving.take() {
            self.entry.add(&Item::Detached(self.source));
            serving.end(scope.now);
        }
    }

    /// Ends the conversation with a source whose link is closed.
    pub(super) fn detach(mut self, scope: Scope<'_>) {
        self.end_conversation(scope);
        self.responses.close(LinkEnd::Lost);
    }

    /// Tells the source that this leader has resigned. The output that is held is never sent.
    pub(super) fn abandon(self, scope: Scope<'_>) {
        self.send(scope, ToSource::Closed { complete: false }, &Bytes::new());
        self.detach(scope);
    }
}
