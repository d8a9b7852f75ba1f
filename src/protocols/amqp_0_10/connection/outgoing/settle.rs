//! Handles the peer's answers to our transfers: completed, accepted, rejected, released, acquired.

use crate::codec::SequenceSet;
use crate::connection::Connection;
use crate::connection::commands::{CommandContext, CommandResult, Progress};
use crate::connection::replies::OnReply;
use crate::session::{FlowMode, Subscription, Transfer};
use crate::spec::message::{Accept, Acquire, Reject, Release};
use fairlead_kernel::ids::{ConsumerId, SessionId};
use fairlead_kernel::session::{Outcome, Request, Unsettled};
use std::collections::BTreeMap;

impl Connection {
    /// Handles session.completed, which returns credit to windows.
    pub(crate) fn completed_by_peer(&mut self, channel: u16, commands: SequenceSet<'_>) {
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        // Transfers to the same subscription usually follow each other.
        let mut current: Option<ReturnedCredit> = None;
        let mut others: BTreeMap<ConsumerId, ReturnedCredit> = BTreeMap::new();
        let subscriptions = &mut session.subscriptions;
        session.outgoing.visit_complete(commands, |_, transfer| {
            if !std::mem::take(&mut transfer.completes) {
                return;
            }
            let consumer = transfer.consumer;
            match &mut current {
                Some(current) if current.consumer == consumer => current.add(transfer),
                _ => {
                    others.extend(current.take().map(|before| (before.consumer, before)));
                    let mut next = others
                        .remove(&consumer)
                        .unwrap_or_else(|| ReturnedCredit::to(consumer, subscriptions.of(consumer)));
                    next.add(transfer);
                    current = Some(next);
                }
            }
        });
        let moving = others
            .into_values()
            .chain(current)
            .filter(|returned| returned.messages > 0 || returned.bytes > 0);
        for ReturnedCredit { consumer, messages, bytes, .. } in moving {
            if let Some(subscription) =
                self.sessions.get_mut(&channel).and_then(|it| it.subscriptions.of(consumer))
            {
                subscription.granted(Some(messages), Some(bytes));
                if subscription.awaits_deleted_queue() {
                    return self.report_deleted_queue(channel, consumer);
                }
            }
            let request = Request::Grant { consumer, messages: Some(messages), bytes: Some(bytes) };
            self.request(SessionId(channel), request);
        }
    }

    pub(crate) fn accept(&mut self, context: CommandContext, command: &Accept<'_>) -> CommandResult {
        let Some(session) = self.sessions.get_mut(&context.channel) else { return Ok(Progress::Complete) };
        // Consecutive accepts become one request, which locks each queue once.
        let mut new = Vec::new();
        let deliveries = match self.requests.back_mut() {
            Some((last, Request::Settle { outcome: Outcome::Accepted, deliveries }))
                if last.0 == context.channel =>
            {
                deliveries
            }
            _ => &mut new,
        };
        let mut transaction = session.transaction.as_mut();
        session.outgoing.visit(command.transfers.unwrap_or_default(), |number, transfer| {
            if !transfer.settles || transfer.in_transaction {
                return;
            }
            match &mut transaction {
                Some(accepted) => {
                    transfer.in_transaction = true;
                    accepted.push(number);
                }
                None => {
                    transfer.settles = false;
                    deliveries.push(transfer.unsettled());
                }
            }
        });
        self.settle(context.channel, Outcome::Accepted, new);
        Ok(Progress::Complete)
    }

    pub(crate) fn reject(&mut self, context: CommandContext, command: &Reject<'_>) -> CommandResult {
        let deliveries = self.take_deliveries(context.channel, command.transfers.unwrap_or_default());
        self.settle(context.channel, Outcome::Rejected, deliveries);
        Ok(Progress::Complete)
    }

    pub(crate) fn release(&mut self, context: CommandContext, command: &Release<'_>) -> CommandResult {
        let deliveries = self.take_deliveries(context.channel, command.transfers.unwrap_or_default());
        self.settle(context.channel, Outcome::Released { delivered: command.set_redelivered }, deliveries);
        Ok(Progress::Complete)
    }

    fn take_deliveries(&mut self, channel: u16, set: SequenceSet<'_>) -> Vec<Unsettled> {
        let mut deliveries = Vec::new();
        if let Some(session) = self.sessions.get_mut(&channel) {
            session.outgoing.visit(set, |_, transfer| {
                if std::mem::take(&mut transfer.settles) {
                    transfer.in_transaction = false;
                    deliveries.push(transfer.unsettled());
                }
            });
        }
        deliveries
    }

    pub(crate) fn settle(&mut self, channel: u16, outcome: Outcome, deliveries: Vec<Unsettled>) {
        if !deliveries.is_empty() {
            self.request(SessionId(channel), Request::Settle { outcome, deliveries });
        }
    }

    pub(crate) fn acquire(&mut self, context: CommandContext, command: &Acquire<'_>) -> CommandResult {
        let Some(session) = self.sessions.get_mut(&context.channel) else { return Ok(Progress::Complete) };
        let (mut numbers, mut deliveries) = (Vec::new(), Vec::new());
        session.outgoing.visit(command.transfers.unwrap_or_default(), |number, transfer| {
            if transfer.browsed {
                numbers.push(number);
                deliveries.push(transfer.unsettled());
            }
        });
        self.ask_for(context, Request::Acquire { deliveries }, OnReply::Acquired { numbers })
    }
}

/// The credit that returns to a subscription.
struct ReturnedCredit {
    consumer: ConsumerId,
    /// The window that it belongs to; `None` if no credit returns.
    window: Option<u32>,
    /// Whether credit is limited, in messages and in bytes.
    bounded: (bool, bool),
    messages: u32,
    bytes: u64,
}

impl ReturnedCredit {
    fn to(consumer: ConsumerId, subscription: Option<&mut Subscription>) -> ReturnedCredit {
        let moving = subscription.filter(|subscription| subscription.flow == FlowMode::Window);
        ReturnedCredit {
            consumer,
            window: moving.as_ref().map(|subscription| subscription.window),
            bounded: moving.map_or((false, false), |it| (it.messages.is_some(), it.bytes.is_some())),
            messages: 0,
            bytes: 0,
        }
    }

    #[inline]
    fn add(&mut self, transfer: &Transfer) {
        if self.window == Some(transfer.window) {
            self.messages += u32::from(self.bounded.0);
            self.bytes += if self.bounded.1 { transfer.size } else { 0 };
        }
    }
}
