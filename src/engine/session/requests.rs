//! Requests of sessions, carried out one at a time and in order.

use crate::queue::cell::QueueCell;
use crate::queue::deletion::DeleteIf;
use crate::runtime::counters::Counter;
use crate::runtime::outbox::TakenEvents;
use crate::session::consume::held_requeues::FAILED;
use crate::session::{Connection, Consumer, Session};
use crate::store::recorded_position::with_recorded_position;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Event, Outcome, Reply, Request, SessionEnd, Unsettled};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};

/// The result of a request.
pub(crate) type Answer = Result<Reply, Refusal>;

/// Whether the answer to a request says that something is on disk, or is deleted there. Such an answer waits
/// for the disk.
pub(crate) fn concerns_durable_state(request: &Request) -> bool {
    match request {
        // A passive declaration may find a durable exchange.
        Request::DeclareExchange { settings, .. } => {
            settings.as_ref().is_none_or(|settings| settings.durable)
        }
        Request::DeclareQueue { settings, .. } => {
            settings.as_deref().is_none_or(|settings| settings.durable && settings.exclusive.is_none())
        }
        Request::EnsureExchange { .. }
        | Request::EnsureQueue { .. }
        | Request::DeleteExchange { .. }
        | Request::DeleteQueue { .. }
        | Request::Bind(_)
        | Request::BindKey(_)
        | Request::BindAlone(_)
        | Request::Unbind(_)
        | Request::UnbindKey { .. }
        | Request::PurgeQueue { .. } => true,
        Request::Authenticate { .. }
        | Request::BeginScram { .. }
        | Request::ContinueScram { .. }
        | Request::UpdateSecret { .. }
        | Request::OpenVirtualHost { .. }
        | Request::OpenSession
        | Request::CloseSession { .. }
        | Request::Subscribe { .. }
        | Request::SubscribeReplies { .. }
        | Request::CheckReplyAddress { .. }
        | Request::Unsubscribe { .. }
        | Request::SetSessionWindow { .. }
        | Request::Grant { .. }
        | Request::TakeCredit { .. }
        | Request::Flush { .. }
        | Request::Acquire { .. }
        | Request::DescribeQueue { .. }
        | Request::IsAlternate { .. }
        | Request::DescribeExchange { .. }
        | Request::FindBinding { .. }
        | Request::Get { .. }
        | Request::Settle { .. }
        | Request::Commit { .. }
        | Request::Rollback
        | Request::Branch { .. }
        | Request::RecoverBranches => false,
    }
}

impl Connection {
    /// Carry out a request. `None` means that it has no reply, that the reply is a delivery, or that it comes
    /// later, behind what waits in the outbox.
    pub fn execute(&mut self, session: SessionId, request: Request, now: Time) -> Option<Event> {
        self.check_access(now);
        if self.held_requeues.is_some() || matches!(request, Request::Settle { outcome: FAILED, .. }) {
            return self.execute_beside_requeues(session, request, now);
        }
        self.execute_now(session, request, now)
    }

    pub(crate) fn execute_now(
        &mut self,
        session: SessionId,
        mut request: Request,
        now: Time,
    ) -> Option<Event> {
        if let Request::CloseSession { end, .. } = &mut request {
            *end = self.excuse(*end);
        }
        match request {
            Request::Authenticate { mechanism, user, secret } => {
                self.authenticate(session, mechanism, (&user, &secret), now)
            }
            Request::ContinueScram { response } => self.continue_scram(session, &response, now),
            other => match self.permit_request(&other) {
                Ok(()) => match self.client.clone() {
                    None => self.execute_permitted(session, other, now),
                    Some(client) => client.execute(self, session, other, now),
                },
                Err(refusal) => Some(Event::Reply { session, result: Err(refusal) }),
            },
        }
    }

    pub(crate) fn execute_permitted(
        &mut self,
        session: SessionId,
        request: Request,
        now: Time,
    ) -> Option<Event> {
        let answer = match request {
            Request::OpenSession => {
                self.session(session);
                self.count_sessions(now);
                self.broker.counters().add(Counter::SessionsOpened, 1);
                return None;
            }
            Request::Settle { outcome, deliveries } => {
                let ((), recorded) =
                    with_recorded_position(|| self.settle(session, outcome, deliveries, now));
                self.held_confirms.wait_for(recorded);
                return None;
            }
            Request::SetSessionWindow { window } => {
                self.set_session_window(session, window, now);
                return None;
            }
            Request::Grant { consumer, messages, bytes } => {
                self.grant(consumer, (messages, bytes), now);
                return None;
            }
            Request::TakeCredit { consumer } => {
                self.take_credit(consumer, now);
                self.send_later(Event::Reply { session, result: Ok(Reply::Done) });
                return None;
            }
            Request::Flush { consumer } => {
                if self.flush(consumer, now) {
                    self.send_later(Event::Reply { session, result: Ok(Reply::Done) });
                }
                return None;
            }
            Request::Get { queue, acknowledge } => match self.get(session, &queue, acknowledge, now) {
                Ok(true) => return None,
                Ok(false) => Ok(Reply::Empty),
                Err(refusal) => Err(refusal),
            },
            Request::Unsubscribe { consumer } => {
                self.unsubscribe(consumer, now);
                self.send_later(Event::Reply { session, result: Ok(Reply::Done) });
                return None;
            }
            Request::Commit { settlements } => {
                let (result, recorded) = with_recorded_position(|| self.commit(session, settlements, now));
                self.session(session).transactions.committed += u64::from(result.is_ok());
                self.recorded = recorded.or(self.recorded);
                // A commit that recorded nothing may still have deleted a queue.
                let recorded = recorded.or_else(|| Some(self.broker.store()?.last_change()));
                let reply = Event::Reply { session, result: result.map(|()| Reply::Done) };
                // The reply waits behind deliveries, because returned messages wait there and come before it.
                if let Some(reply) = self.delay_until_durable(recorded, reply) {
                    self.send_later(reply);
                }
                return None;
            }
            Request::Branch { xid, step } => {
                let (result, recorded) =
                    with_recorded_position(|| self.branch_step(session, &xid, step, now));
                self.recorded = recorded.or(self.recorded);
                return self.delay_until_durable(recorded, Event::Reply { session, result });
            }
            other => {
                let waits = concerns_durable_state(&other);
                let (result, recorded) = with_recorded_position(|| self.answer(session, other, now));
                let recorded = recorded.or_else(|| Some(self.broker.store()?.last_change()));
                return self
                    .delay_until_durable(recorded.filter(|_| waits), Event::Reply { session, result });
            }
        };
        Some(Event::Reply { session, result: answer })
    }

    pub(crate) fn answer(&mut self, session: SessionId, request: Request, now: Time) -> Answer {
        match request {
            Request::BeginScram { hash, nonce, response } => self.begin_scram(hash, nonce, &response, now),
            Request::UpdateSecret { secret } => self.update_secret(&secret, now),
            Request::OpenVirtualHost { name } => self.open_host(name, now),
            Request::CloseSession { end, unsettled } => {
                self.close_session(session, &unsettled, end, now);
                Ok(Reply::Done)
            }
            Request::DeclareExchange { name, settings } => self.declare_exchange(&name, settings.as_ref()),
            Request::EnsureExchange { name, settings } => self.ensure_exchange(&name, &settings),
            Request::EnsureQueue { name, settings } => self.ensure_queue(session, &name, *settings, now),
            Request::Acquire { deliveries } => Ok(self.acquire(&deliveries, now)),
            Request::DescribeQueue { name } => self.describe_queue(&name),
            Request::IsAlternate { name } => self.is_alternate(&name),
            Request::DescribeExchange { name } => self.describe_exchange(&name),
            Request::FindBinding { exchange, queue, key, arguments } => {
                self.find_binding(&exchange, queue.as_deref(), key.as_deref(), arguments.as_deref())
            }
            Request::DeleteExchange { name, if_unused } => self.delete_exchange(&name, if_unused),
            Request::Bind(binding) => self.bind(session, &binding, |_| Ok(true)),
            Request::BindKey(binding) => self.bind_key(session, &binding),
            Request::BindAlone(binding) => self.bind_alone(session, &binding),
            Request::Unbind(binding) => self.unbind(session, &binding),
            Request::UnbindKey { source, queue, key } => self.unbind_key(session, &source, &queue, &key),
            Request::DeclareQueue { name, settings } => {
                self.declare_for_session(session, &name, settings.as_deref(), now)
            }
            Request::DeleteQueue { name, if_unused: unused, if_empty: empty, if_drained: drained } => {
                self.delete_queue(session, &name, DeleteIf { unused, empty, drained }, now)
            }
            Request::PurgeQueue { name } => {
                let cell = self.queue_for_session(session, &name)?;
                let messages = self.broker.queues().purge_cell(&cell, now);
                self.audit_change(&name, "queue purged");
                Ok(Reply::Removed { messages })
            }
            Request::Subscribe { consumer, queue, settings } => {
                self.subscribe(session, consumer, &queue, *settings, now)
            }
            Request::SubscribeReplies { consumer, token, tag } => {
                self.subscribe_replies(session, consumer, &token, tag, now)
            }
            Request::CheckReplyAddress { token } => self.check_reply_address(token),
            Request::Rollback => {
                self.roll_back(session);
                self.session(session).transactions.rolled_back += 1;
                Ok(Reply::Done)
            }
            Request::RecoverBranches => self.recover_branches(),
            // `execute` has answered these.
            Request::OpenSession
            | Request::Authenticate { .. }
            | Request::ContinueScram { .. }
            | Request::Settle { .. }
            | Request::SetSessionWindow { .. }
            | Request::Grant { .. }
            | Request::TakeCredit { .. }
            | Request::Flush { .. }
            | Request::Get { .. }
            | Request::Commit { .. }
            | Request::Branch { .. }
            | Request::Unsubscribe { .. } => Ok(Reply::Done),
        }
    }

    fn check_reply_address(&self, token: String) -> Answer {
        match self.broker.replies().get(&token) {
            Some(cell) => Ok(Reply::Queue { name: cell.name.to_string(), messages: 0, consumers: 1 }),
            None => Err(Refusal::NotFound(Resource::Queue, token)),
        }
    }

    fn open_host(&mut self, name: String, now: Time) -> Answer {
        self.broker.cluster().into_iter().try_for_each(|cluster| cluster.admit(self.id))?;
        let Some(host) = self.broker.hosts().host(&name) else { return Err(Refusal::NoVirtualHost(name)) };
        self.entry.vhost.get_or_init(|| Arc::clone(&host));
        // A deletion of the virtual host marks it first, and looks for its connections afterwards.
        fence(Ordering::SeqCst);
        if host.is_gone() {
            return Err(Refusal::NoVirtualHost(name));
        }
        self.admit_to(host, now).map(|()| Reply::Done)
    }

    /// The virtual host, which every adapter opens before it asks for anything in it.
    pub(crate) fn opened_host(&self) -> Result<&Arc<VirtualHost>, Refusal> {
        match &self.host {
            Some(host) if host.is_gone() => Err(Refusal::NoVirtualHost(host.name().to_string())),
            Some(host) => Ok(host),
            None => Err(Refusal::NoVirtualHost(String::new())),
        }
    }

    /// The queue of that name, if this connection may use it.
    pub(crate) fn queue(&self, name: &str) -> Result<Arc<QueueCell>, Refusal> {
        let id = self.opened_host()?.topology().queue_for(name, self.id)?.id();
        self.broker.queues().get(id).ok_or_else(|| Refusal::NotFound(Resource::Queue, name.to_owned()))
    }

    /// End all consumers, and return to their queues what was not sent to them yet.
    pub(crate) fn drop_consumers(&mut self, now: Time) {
        self.client.iter().for_each(|client| client.end_visits(self, SessionEnd::InOrder));
        let gone = std::mem::take(&mut self.consumers);
        self.leave_queues(&gone, || self.waiting(|_| true), &[], Outcome::Released { delivered: false }, now);
        gone.iter().for_each(|consumer| self.emit_unsubscribed(consumer));
        // Otherwise the end of the connection would return them again, when others may have them.
        let mut unsent = TakenEvents::default();
        self.outbox().take(&mut unsent);
        for mut taken in [std::mem::take(&mut self.taken_events), unsent] {
            while !taken.is_empty() {
                taken.walk(|_| false, |_| ControlFlow::Continue(()));
                taken.next_event().into_iter().for_each(|event| self.send_later(event));
            }
        }
    }

    pub(crate) fn close_session(
        &mut self,
        session: SessionId,
        unsettled: &[Unsettled],
        end: SessionEnd,
        now: Time,
    ) {
        let (gone, kept) =
            std::mem::take(&mut self.consumers).into_iter().partition(|consumer| consumer.session == session);
        self.consumers = kept;
        let gone: Vec<Consumer> = gone;
        // The answer to a Get has not been sent yet. Its adapter returns it when it gets it.
        let of_consumers = || {
            let waiting = self.waiting(|other| other == session).into_iter();
            waiting.filter(|delivery| delivery.consumer.is_some()).collect()
        };
        let outcome = self.outcome_for_end(end);
        self.leave_queues(&gone, of_consumers, unsettled, outcome, now);
        gone.iter().for_each(|consumer| self.emit_unsubscribed(consumer));
        if let Ok(at) = self.sessions.binary_search_by_key(&session, |session| session.id) {
            let session = self.sessions.remove(at);
            self.end_session(&session, outcome, now);
            self.count_sessions(now);
        }
    }

    /// End a session whose consumers are gone.
    pub(crate) fn end_session(&mut self, session: &Session, outcome: Outcome, now: Time) {
        self.leave_branches(session, outcome, now);
        if let Some(ended) = &session.ended {
            ended.store(true, std::sync::atomic::Ordering::Release);
        }
        self.remove_reply_address(session.reply_token.as_deref(), now);
        self.disown(&session.owned, now);
        self.broker.runtime().memory_changed(-(session.waiting_bytes as i64));
        self.broker.counters().add(Counter::SessionsClosed, u64::from(!self.is_forwarded()));
    }
}
