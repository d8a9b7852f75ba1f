//! Tracks requests that wait for a reply from the engine, and handles each reply.

use super::Connection;
use super::commands::FailoverStep;
use crate::codec::{Composite, Map, SequenceSetBuffer, Struct32};
use crate::error::{Fault, ProtocolError, of_refusal};
use crate::session::{Scoped, scoped};
use crate::spec::exchange::{ExchangeBoundResult, ExchangeQueryResult};
use crate::spec::execution::{ErrorCode, Result as ExecutionResult};
use crate::spec::message::{Acquired, MessageResumeResult};
use crate::spec::queue::QueueQueryResult;
use crate::spec::session::DetachCode;
use crate::translate::declared::{arguments_of, bind_request, check_binding, kind_name};
use crate::translate::map_content;
use fairlead_adapter::Adapter;
use fairlead_kernel::branch::BranchStep;
use fairlead_kernel::ids::{ConsumerId, Sequence, SessionId, Time};
use fairlead_kernel::refusal::{Refusal, Resource};
use fairlead_kernel::session::SessionEnd;
use fairlead_kernel::session::{BindingFound, Outcome, QueueDescribed, Reply, Request};
use fairlead_kernel::settings::{Binding, ExchangeKind, ExchangeSettings};

/// A request that waits for its answer.
#[derive(Debug)]
pub(super) struct PendingReply {
    pub(super) session: SessionId,
    /// The number of the command that caused the request.
    pub(super) number: Option<u64>,
    pub(super) on_reply: OnReply,
    /// Whether the frames of other sessions are handled meanwhile.
    pub(super) is_deferred: bool,
}

/// What to do with an answer.
#[derive(Debug)]
pub(super) enum OnReply {
    Authenticated,
    VirtualHostEntered,
    /// The session was detached, for this reason.
    SessionDetached(DetachCode),
    SessionFailed(Box<ProtocolError>),
    /// The answer completes the command.
    Completed,
    /// The same for a commit.
    Committed,
    /// The command's queue exists, so the actual request can be sent.
    Exists {
        request: Box<Request>,
        on_reply: Box<OnReply>,
    },
    Subscribed {
        consumer: ConsumerId,
    },
    Unsubscribed {
        consumer: ConsumerId,
    },
    /// The subscription has no credit any more.
    Stopped {
        consumer: ConsumerId,
    },
    Acquired {
        numbers: Vec<u64>,
    },
    QueueDescribed {
        name: String,
    },
    ExchangeDescribed,
    /// The exchange is deleted, unless it is an alternate exchange.
    DeleteUnless {
        request: Box<Request>,
    },
    /// Answers a passive declaration of a queue, which may have to be exclusive.
    QueueThere {
        name: String,
        exclusive: bool,
    },
    /// Answers a passive declaration of an exchange, which may have to be of this type.
    ExchangeThere {
        name: String,
        kind: Option<ExchangeKind>,
    },
    /// The exchange of an interrupted transfer was looked up.
    ResumedTo {
        name: String,
    },
    /// The exchange of a new binding was looked up.
    BoundTo {
        binding: Box<Binding>,
    },
    /// The binding was made, and lasts as long as the session.
    BoundForSession {
        scoped: Box<Scoped>,
    },
    /// A binding of an ended session was removed, or did not exist.
    UnboundAtEnd,
    BindingFound,
    Failover(FailoverStep),
    /// Answers a step of a branch of a distributed transaction, or the list of all branches.
    Branch {
        step: Option<BranchStep>,
    },
}

impl Connection {
    /// Sends a request to the engine. Nothing more is read until it is answered or deferred.
    pub(super) fn ask(
        &mut self,
        session: SessionId,
        request: Request,
        number: Option<u64>,
        on_reply: OnReply,
    ) {
        self.request(session, request);
        self.pending_replies.push_back(PendingReply { session, number, on_reply, is_deferred: false });
    }

    /// Whether input waits for a reply. Replies are deferred all at once, so the newest one decides.
    #[inline]
    pub(super) fn is_held_up_by_reply(&self) -> bool {
        self.pending_replies.back().is_some_and(|pending| !pending.is_deferred)
    }

    pub(super) fn handle_reply(&mut self, session: SessionId, result: Result<Reply, Refusal>, now: Time) {
        let Some(index) = self.pending_replies.iter().position(|pending| pending.session == session) else {
            debug_assert!(false, "unexpected reply: no request is pending");
            return;
        };
        let Some(PendingReply { number, on_reply, .. }) = self.pending_replies.remove(index) else { return };
        if self.pending_replies.is_empty() {
            self.pending_replies.shrink_to(0);
        }
        let channel = session.0;
        match on_reply {
            OnReply::Authenticated => self.authenticated(result, now),
            OnReply::VirtualHostEntered => self.virtual_host_entered(result, now),
            OnReply::SessionDetached(code) if self.is_open() => self.session_detached(channel, code),
            OnReply::SessionFailed(error) if self.is_open() => self.session_failed(channel, &error),
            OnReply::SessionDetached(_) | OnReply::SessionFailed(_) | OnReply::UnboundAtEnd => {}
            on_reply => {
                // A refused commit has counted the failure of its deliveries, and the session may have them again.
                let end = if matches!(on_reply, OnReply::Committed) {
                    SessionEnd::InOrder
                } else {
                    SessionEnd::after(&result)
                };
                let number = number.unwrap_or_default();
                let finished = match on_reply {
                    OnReply::Failover(step) => self.failover_answered(channel, number, step, result),
                    on_reply => self.finish(channel, number, on_reply, result),
                };
                if let Err(fault) = finished {
                    let error = ProtocolError::session(channel, fault, Some(number as u32), 0);
                    self.handle_error_with(error, end, now);
                }
            }
        }
    }

    /// Finishes a session's command after the engine's answer.
    fn finish(
        &mut self,
        channel: u16,
        number: u64,
        on_reply: OnReply,
        result: Result<Reply, Refusal>,
    ) -> Result<(), Fault> {
        let reply = match result {
            Ok(reply) => reply,
            Err(refusal) => {
                if let (OnReply::Subscribed { consumer }, Some(session)) =
                    (&on_reply, self.sessions.get_mut(&channel))
                {
                    session.subscriptions.remove(*consumer);
                }
                return Err(of_refusal(&refusal));
            }
        };
        match (on_reply, reply) {
            (OnReply::Exists { request, on_reply }, _) => {
                self.ask(SessionId(channel), *request, Some(number), *on_reply);
                return Ok(());
            }
            (OnReply::Unsubscribed { consumer }, _) => self.unsubscribed(channel, consumer),
            (OnReply::Stopped { consumer }, _) => self.stopped(channel, consumer),
            (OnReply::Acquired { numbers }, Reply::Acquired { sequences }) => {
                self.acquired(channel, number, &numbers, &sequences);
            }
            (OnReply::QueueDescribed { name }, Reply::QueueDescribed(found)) => {
                self.queue_described(channel, number, &name, found.as_deref());
            }
            (OnReply::QueueThere { name, exclusive }, Reply::QueueDescribed(found)) => {
                let refusal = match found {
                    None => Some(Refusal::NotFound(Resource::Queue, name)),
                    Some(found) => (exclusive && !found.exclusive).then_some(Refusal::Locked(name)),
                };
                if let Some(refusal) = refusal {
                    return Err(of_refusal(&refusal));
                }
            }
            (OnReply::ExchangeDescribed, Reply::ExchangeDescribed(found)) => {
                self.exchange_described(channel, number, found.as_deref());
            }
            (OnReply::ExchangeThere { name, kind }, Reply::ExchangeDescribed(found)) => {
                let found = found.ok_or_else(|| no_exchange(&name))?;
                if kind.is_some_and(|kind| kind != found.kind) {
                    let text = format!("exchange '{name}' is of type {}", kind_name(found.kind));
                    return Err(Fault::new(ErrorCode::NOT_ALLOWED, text));
                }
            }
            (OnReply::ResumedTo { name }, Reply::ExchangeDescribed(found)) => {
                found.ok_or_else(|| no_exchange(&name))?;
                // Nothing of the interrupted transfer was kept. Spec: message.resume, rule
                // `unknown-resume-id`.
                self.send_result(channel, number, &MessageResumeResult { offset: Some(0) });
            }
            (OnReply::BoundTo { binding }, Reply::ExchangeDescribed(found)) => {
                return self.bind(channel, number, *binding, found.as_deref());
            }
            (OnReply::BoundForSession { scoped }, Reply::Bound { created: true }) => {
                self.bound_for_session(channel, *scoped);
            }
            (OnReply::DeleteUnless { .. }, Reply::IsAlternate(true)) => {
                let text = "the exchange is in use as the alternate exchange of an exchange or a queue";
                return Err(Fault::new(ErrorCode::NOT_ALLOWED, text));
            }
            (OnReply::DeleteUnless { request }, _) => {
                self.ask(SessionId(channel), *request, Some(number), OnReply::Completed);
                return Ok(());
            }
            (OnReply::Branch { step }, reply) => self.branch_answered(channel, number, step, &reply),
            (OnReply::BindingFound, Reply::BindingFound(found)) => {
                self.binding_found(channel, number, found);
            }
            _ => {}
        }
        self.complete(channel, number);
        Ok(())
    }

    /// Continues a binding after its exchange was looked up.
    fn bind(
        &mut self,
        channel: u16,
        number: u64,
        binding: Binding,
        found: Option<&ExchangeSettings>,
    ) -> Result<(), Fault> {
        let found = found.ok_or_else(|| no_exchange(&binding.source))?;
        check_binding(&binding, found.kind)?;
        let on_reply = match scoped(&binding) {
            Some(scoped) => OnReply::BoundForSession { scoped: Box::new(scoped) },
            None => OnReply::Completed,
        };
        self.ask(SessionId(channel), bind_request(binding, found.kind), Some(number), on_reply);
        Ok(())
    }

    fn bound_for_session(&mut self, channel: u16, scoped: Scoped) {
        if let Some(session) = self.sessions.get_mut(&channel) {
            session.scoped.insert(scoped);
        }
    }

    fn stopped(&mut self, channel: u16, consumer: ConsumerId) {
        let session = self.sessions.get_mut(&channel);
        if let Some(subscription) = session.and_then(|session| session.subscriptions.of(consumer)) {
            subscription.stopped();
        }
    }

    fn unsubscribed(&mut self, channel: u16, consumer: ConsumerId) {
        if let Some(session) = self.sessions.get_mut(&channel) {
            session.subscriptions.remove(consumer);
            session.outgoing.cancelled(consumer);
        }
    }

    /// Finishes message.acquire. Acquired messages belong to the session now. Where nothing is accepted, they
    /// are removed from their queue at once.
    fn acquired(&mut self, channel: u16, number: u64, numbers: &[u64], sequences: &[Option<Sequence>]) {
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        let mut set = SequenceSetBuffer::default();
        let mut dequeued = Vec::new();
        for (transfer_number, sequence) in numbers.iter().zip(sequences) {
            let Some(sequence) = *sequence else { continue };
            set.push(*transfer_number as u32, *transfer_number as u32);
            session.outgoing.visit_number(*transfer_number, |_, transfer| {
                transfer.browsed = false;
                transfer.sequence = sequence;
                if !transfer.settles {
                    dequeued.push(transfer.unsettled());
                }
            });
        }
        self.settle(channel, Outcome::Accepted, dequeued);
        self.send_result(channel, number, &Acquired { transfers: Some(set.as_set()) });
    }

    fn queue_described(&mut self, channel: u16, number: u64, name: &str, found: Option<&QueueDescribed>) {
        let Some(found) = found else {
            return self.send_result(channel, number, &QueueQueryResult::default());
        };
        let arguments = map_content(&arguments_of(&found.settings.arguments));
        self.send_result(
            channel,
            number,
            &QueueQueryResult {
                queue: Some(name),
                alternate_exchange: found.settings.alternate.as_deref(),
                durable: found.settings.durable,
                exclusive: found.exclusive,
                auto_delete: found.settings.auto_delete,
                arguments: Some(Map::from_content(&arguments)),
                message_count: Some(u32::try_from(found.messages).unwrap_or(u32::MAX)),
                subscriber_count: Some(found.consumers),
            },
        );
    }

    fn exchange_described(&mut self, channel: u16, number: u64, found: Option<&ExchangeSettings>) {
        let Some(found) = found else {
            let not_found = ExchangeQueryResult { not_found: true, ..ExchangeQueryResult::default() };
            return self.send_result(channel, number, &not_found);
        };
        let arguments = map_content(&arguments_of(&found.arguments));
        self.send_result(
            channel,
            number,
            &ExchangeQueryResult {
                type_: Some(kind_name(found.kind)),
                durable: found.durable,
                not_found: false,
                arguments: Some(Map::from_content(&arguments)),
            },
        );
    }

    pub(super) fn binding_found(&mut self, channel: u16, number: u64, found: BindingFound) {
        let there = found.exchange && found.queue;
        self.send_result(
            channel,
            number,
            &ExchangeBoundResult {
                exchange_not_found: !found.exchange,
                queue_not_found: !found.queue,
                queue_not_matched: there && !found.queue_matched,
                key_not_matched: there && !found.key_matched,
                args_not_matched: there && !found.arguments_matched,
            },
        );
    }

    /// Sends the result of a command. It has to come before the completion of that command.
    pub(super) fn send_result<C: Composite>(&mut self, channel: u16, number: u64, result: &C) {
        let mut fields = Vec::new();
        result.encode(&mut fields);
        let value = Some(Struct32 { code: C::CODE, fields: &fields });
        self.send_command(channel, &ExecutionResult { command_id: Some(number as u32), value });
    }
}

fn no_exchange(name: &str) -> Fault {
    of_refusal(&Refusal::NotFound(Resource::Exchange, name.to_owned()))
}
