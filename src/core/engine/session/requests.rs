//! Executes the requests of sessions, one at a time and in order, by passing each to the responsible part of
//! the connection.

use super::output;
use crate::queue::DeleteIf;
use crate::runtime::counters::Counter;
use crate::runtime::outbox::TakenEvents;
use crate::session::connection::Connection;
use crate::session::consume::Consuming;
use crate::session::consume::get::Get;
use crate::session::consume::held_requeues::HeldRequeues;
use crate::session::consume::settle::{Settler, count_consumed};
use crate::session::consume::subscriptions::{Consumer, Subscriptions};
use crate::session::declarations::{Declarations, Declared};
use crate::session::dispatcher::Requester;
use crate::session::login::Authenticator;
use crate::session::publish::Publishing;
use crate::session::routed_transactions::RoutedTransacting;
use crate::session::transactions::Transacting;
use crate::store::with_recorded_position;
use crate::topology::declaration;
use fairlead_journal::Position;
use fairlead_kernel::queue::Modification;
use fairlead_kernel::session::{Event, Outcome, Publish, Reply, Request, SessionEnd, Unsettled};
use fairlead_kernel::{ConsumerId, Refusal, SessionId, Time};
use std::sync::Arc;

/// The result of a request.
pub(crate) type Answer = Result<Reply, Refusal>;

/// Whether the answer to a request says that something is on disk, or is deleted there. Such an answer waits
/// for the disk.
pub(crate) fn concerns_durable_state(request: &Request) -> bool {
    match request {
        // A passive declaration may find a durable exchange.
        Request::DeclareExchange { settings, .. } => {
            settings.as_ref().is_none_or(|settings| settings.durable || settings.extensions.is_delayed)
        }
        Request::DeclareQueue { settings, .. } => {
            settings.as_deref().is_none_or(|settings| settings.durable && settings.exclusive.is_none())
        }
        // A crash must not change the ids of the deliveries, or where a named reader of a stream has started.
        Request::Subscribe { settings, .. } => {
            settings.origin_ids || fairlead_kernel::stream::stores_offset(settings)
        }
        Request::EnsureExchange { .. }
        | Request::EnsureQueue { .. }
        | Request::DeleteExchange { .. }
        | Request::DeleteQueue { .. }
        | Request::Bind(_)
        | Request::BindKey(_)
        | Request::BindAlone(_)
        | Request::ReplaceBindings { .. }
        | Request::Unbind(_)
        | Request::UnbindKey { .. }
        | Request::PauseQueue { .. }
        | Request::UpdateQueue { .. }
        | Request::PurgeQueue { .. } => true,
        Request::Authenticate { .. }
        | Request::BeginScram { .. }
        | Request::ContinueScram { .. }
        | Request::UpdateSecret { .. }
        | Request::OpenVirtualHost { .. }
        | Request::OpenSession
        | Request::CloseSession { .. }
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
        | Request::SetCredit { .. }
        | Request::HoldOutput { .. }
        | Request::Modify { .. }
        | Request::KeepDeliveries { .. }
        | Request::OpenTransaction
        | Request::ReleaseName { .. }
        | Request::UseProtocol(_)
        | Request::ClaimName { .. }
        | Request::ListBindings { .. }
        | Request::Identify { .. }
        | Request::ClaimClientId(_)
        | Request::AwaitPublishes
        | Request::CheckSubscribe { .. }
        | Request::ListQueueBindings { .. }
        | Request::LocateQueue { .. }
        | Request::CheckPublish { .. }
        | Request::RecoverBranches => false,
    }
}

impl Connection {
    /// Executes a request. `None` means that it has no reply, that the reply is a delivery, or that the reply
    /// comes later through the outbox.
    pub fn execute(&mut self, session: SessionId, request: Request, now: Time) -> Option<Event> {
        // The fields of a request may contain a password.
        tracing::trace!(request = <&str>::from(&request), "executing a request");
        self.check_access(now);
        self.subscriptions.count_settlements(&request, now);
        if self.held_requeues.is_some()
            || matches!(request, Request::Settle { outcome, .. } if outcome.is_failure())
        {
            return self.execute_beside_requeues(session, request, now);
        }
        self.dispatch(session, request, now)
    }

    /// Executes a requeue, or any request while requeues are held.
    #[cold]
    fn execute_beside_requeues(&mut self, session: SessionId, request: Request, now: Time) -> Option<Event> {
        match request {
            Request::Settle { outcome, mut deliveries } if outcome.is_failure() => {
                // A detached session handle is not polled, and a confirm promises that earlier settlements
                // are stored.
                let may_hold =
                    !self.caller.role.is_unlisted() && !self.publisher.held_confirms().is_waiting();
                let held: Vec<_> = deliveries
                    .extract_if(.., |it| may_hold && HeldRequeues::applies_to(&self.subscriptions, it))
                    .collect();
                if !held.is_empty() {
                    self.held_requeues
                        .get_or_insert_with(|| HeldRequeues::start(&self.caller, now))
                        .extend(session, outcome, held);
                }
                if deliveries.is_empty() {
                    return None;
                }
                self.dispatch(session, Request::Settle { outcome, deliveries }, now)
            }
            Request::Unsubscribe { consumer } => {
                let own =
                    self.held_requeues.as_mut().map(|held| held.split_off(consumer)).unwrap_or_default();
                self.release_requeues(now);
                // The consumer leaves first, or it would receive the same messages again.
                let reply = self.dispatch(session, request, now);
                self.settle_held(&own, now);
                reply
            }
            other => {
                self.release_requeues(now);
                self.dispatch(session, other, now)
            }
        }
    }

    /// Counts the held requeues as failed deliveries.
    #[inline]
    pub(super) fn release_requeues(&mut self, now: Time) {
        if let Some(held) = self.held_requeues.take() {
            self.settle_held(&held, now);
        }
    }

    fn settle_held(&mut self, held: &HeldRequeues, now: Time) {
        // A settlement has no reply.
        held.requests().for_each(|(session, request)| drop(self.dispatch(session, request, now)));
    }

    /// Checks the permissions of a request, and passes it to the dispatcher.
    fn dispatch(&mut self, session: SessionId, mut request: Request, now: Time) -> Option<Event> {
        if let Request::CloseSession { end, .. } = &mut request {
            *end = self.caller.effective_end(*end);
        }
        if matches!(request, Request::Subscribe { .. } | Request::SubscribeReplies { .. })
            && let Err(refusal) = self.permit_consumer()
        {
            return Some(Event::Reply { session, result: Err(refusal) });
        }
        if let Request::CheckSubscribe { queue, alias: Some(alias), .. } = &request {
            self.caller.authorization.choose_alias(queue, alias);
        }
        match request {
            Request::Authenticate { mechanism, user, secret, vhost } => {
                self.authenticator().authenticate(session, mechanism, (&user, &secret), vhost.as_deref(), now)
            }
            Request::ContinueScram { response } => {
                self.authenticator().continue_scram(session, &response, now)
            }
            // This must not wait behind a request that another node executes.
            Request::HoldOutput { consumer, hold } => {
                self.subscriptions.hold_output(consumer, hold, self.caller.outbox().account());
                if !hold {
                    self.subscriptions.return_credit(&self.caller, &*self.dispatcher, now);
                }
                None
            }
            Request::ClaimName { name, mode } => self.caller.claim_name(session, &name, mode, now),
            Request::ReleaseName { name } => {
                self.caller.release_name(&name);
                None
            }
            Request::Identify { client, user } => {
                self.sessions.open(session).is_channel = false;
                self.caller.client = Some((client, session));
                Some(Event::Reply {
                    session,
                    result: Ok(Reply::UserFound(self.caller.services.logins().has_user(&user))),
                })
            }
            other => match self.caller.permit_request(session, &other) {
                Ok(()) => Arc::clone(&self.dispatcher).execute(self, session, other, now),
                Err(refusal) => Some(Event::Reply { session, result: Err(refusal) }),
            },
        }
    }

    /// Executes a permitted request on this broker.
    pub(crate) fn execute_locally(
        &mut self,
        session: SessionId,
        request: Request,
        now: Time,
    ) -> Option<Event> {
        let done = || Event::Reply { session, result: Ok(Reply::Done) };
        match request {
            Request::ReleaseName { .. } => {}
            Request::OpenTransaction => {
                self.sessions.open(session).is_channel = false;
                self.update_permits();
            }
            Request::OpenSession => {
                self.sessions.open(session);
                self.count_sessions(now);
                self.caller.services.counters().add(Counter::SessionsOpened, 1);
            }
            Request::Settle { outcome, deliveries } => {
                self.settle_with(|settler| settler.settle(session, outcome, deliveries, now));
            }
            Request::Modify { deliveries, failed, undeliverable_here, ref annotations, due } => {
                let modification = Modification { failed, undeliverable_here, annotations, due };
                let recorded =
                    self.settle_with(|settler| settler.modify(session, modification, deliveries, now));
                // An annotated message is written again, so the client must not outrun the disk.
                self.publisher.backlog().add(recorded);
            }
            // The end of a session requeues only those deliveries of local queues that its adapter lists.
            Request::KeepDeliveries { .. } => {}
            Request::SetCredit { consumer, limit, drain } => {
                self.consuming().set_credit((session, consumer), limit, drain, now)
            }
            Request::SetSessionWindow { window } => self.set_session_window(session, window, now),
            Request::Grant { consumer, messages, bytes } => {
                self.consuming().grant(consumer, (messages, bytes), now)
            }
            Request::TakeCredit { consumer } => {
                self.consuming().take_credit(consumer, now);
                self.caller.send_later(done());
            }
            Request::Flush { consumer } => {
                if self.consuming().flush(consumer, now) {
                    self.caller.send_later(done());
                }
            }
            Request::Unsubscribe { consumer } => {
                self.consuming().unsubscribe(consumer, now);
                self.caller.send_later(done());
            }
            Request::Get { queue, acknowledge } => {
                return self.waiting_gets.get(&self.caller, Get { session, queue, acknowledge }, now);
            }
            Request::Commit { settlements } => self.commit_locally(session, settlements, now),
            Request::Branch { xid, step } => {
                let (result, recorded) =
                    with_recorded_position(|| self.transacting().branch_step(session, &xid, step, now));
                self.publisher.backlog().add(recorded);
                return self.caller.delay_until_durable(recorded, Event::Reply { session, result });
            }
            other => {
                let waits = concerns_durable_state(&other);
                let (result, recorded) = with_recorded_position(|| self.answer(session, other, now));
                let recorded = recorded.or_else(|| self.last_change()).filter(|_| waits);
                return self.caller.delay_until_durable(recorded, Event::Reply { session, result });
            }
        }
        None
    }

    /// Applies settlements. The confirms of publishes that arrived with them wait for their records.
    #[inline]
    fn settle_with(&mut self, settle: impl FnOnce(&mut Settler<'_>)) -> Option<Position> {
        let ((), recorded) = with_recorded_position(|| settle(&mut self.settler()));
        self.publisher.held_confirms().wait_for(recorded);
        recorded
    }

    fn commit_locally(&mut self, session: SessionId, settlements: Vec<(Outcome, Vec<Unsettled>)>, now: Time) {
        let (result, recorded) =
            with_recorded_position(|| self.transacting().commit(session, settlements, now));
        self.publisher.backlog().add(recorded);
        // A commit that has recorded nothing may still have deleted a queue.
        let recorded = recorded.or_else(|| self.last_change());
        let reply = self
            .caller
            .delay_until_durable(recorded, Event::Reply { session, result: result.map(|()| Reply::Done) });
        // The reply must follow the returned messages, which are in the outbox.
        reply.into_iter().for_each(|reply| self.caller.send_later(reply));
    }

    /// The number of deliveries to a consumer so far, including those in the outbox, in serial number arithmetic.
    pub(crate) fn delivery_count(&mut self, id: ConsumerId) -> u32 {
        self.count_encoded();
        let encoded = self.subscriptions.get(id).map_or(0, Consumer::encoded);
        encoded.wrapping_add(output::count_unsent(&self.caller, &self.taken, id))
    }

    fn last_change(&self) -> Option<Position> {
        self.caller.services.store().map(|store| store.last_change())
    }

    /// Executes a request that always has an immediate answer.
    pub(crate) fn answer(&mut self, session: SessionId, request: Request, now: Time) -> Answer {
        match request {
            Request::BeginScram { hash, nonce, response } => {
                self.authenticator().begin_scram(hash, nonce, &response, now)
            }
            Request::UpdateSecret { secret } => {
                self.authenticator().update_secret(&secret, now).inspect(|_| self.renew_access(now))
            }
            Request::OpenVirtualHost { name } => self.open_host(name, now),
            Request::CloseSession { end, unsettled } => {
                self.close_session(session, &unsettled, end, now);
                Ok(Reply::Done)
            }
            declaration!() => self.declarations().execute(session, &request, now),
            Request::DeleteQueue { name, if_unused: unused, if_empty: empty, if_drained: drained } => {
                self.declarations().delete_queue(session, &name, DeleteIf { unused, empty, drained }, now)
            }
            Request::PurgeQueue { name } => self.declarations().purge_queue(session, &name, now),
            Request::DescribeQueue { .. }
            | Request::IsAlternate { .. }
            | Request::DescribeExchange { .. }
            | Request::FindBinding { .. }
            | Request::ListBindings { .. }
            | Request::LocateQueue { .. }
            | Request::ListQueueBindings { .. } => self.queries().about_topology(&request),
            Request::ClaimClientId(scope) => self.caller.claim_client_id(scope, now)?.1.map(|()| Reply::Done),
            Request::CheckReplyAddress { token } => self.queries().check_reply_address(token),
            Request::AwaitPublishes => Ok(Reply::Done),
            Request::RecoverBranches => self.queries().recover_branches(),
            Request::Subscribe { consumer, queue, settings } => {
                self.consuming().subscribe((session, consumer), &queue, *settings, now)
            }
            Request::SubscribeReplies { consumer, token, tag } => {
                self.consuming().subscribe_replies((session, consumer), &token, tag, now)
            }
            Request::Acquire { deliveries } => Ok(self.consuming().acquire(&deliveries, now)),
            Request::Rollback => Ok(self.transacting().roll_back(session)),
            // `dispatch` and `execute_locally` handle these.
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
            | Request::SetCredit { .. }
            | Request::HoldOutput { .. }
            | Request::Modify { .. }
            | Request::KeepDeliveries { .. }
            | Request::OpenTransaction
            | Request::ReleaseName { .. }
            | Request::UseProtocol(_)
            | Request::ClaimName { .. }
            | Request::Identify { .. }
            | Request::CheckSubscribe { .. }
            | Request::CheckPublish { .. }
            | Request::Unsubscribe { .. } => Ok(Reply::Done),
        }
    }

    fn set_session_window(&mut self, id: SessionId, size: Option<u32>, now: Time) {
        let Some((window, size)) = self.consuming().set_window(id, size, now) else { return };
        self.count_encoded();
        let unsent = output::unsent_deliveries(&self.caller, &self.taken, |session| session == id);
        let held = self.sessions.open(id).unsettled + count_consumed(&unsent);
        window.grow(i64::from(size) - i64::try_from(held).unwrap_or(i64::MAX));
        self.settler().window_opened(id, now);
    }

    pub(crate) fn close_session(
        &mut self,
        id: SessionId,
        unsettled: &[Unsettled],
        end: SessionEnd,
        now: Time,
    ) {
        let outcome = self.caller.outcome_for_end(end);
        self.remove_consumers(Some(id), unsettled, outcome, now);
        if let Some(session) = self.sessions.remove(id) {
            session.end(&self.caller, outcome, now);
            self.count_sessions(now);
        }
    }

    fn count_sessions(&mut self, now: Time) {
        self.update_permits();
        if let Err(reason) = self.quota.count_sessions(self.sessions.channels() as u64) {
            self.revoke_access(reason, now);
        }
    }

    fn authenticator(&mut self) -> Authenticator<'_> {
        Authenticator { caller: &mut self.caller, login: &mut self.login }
    }

    pub(crate) fn declarations(&mut self) -> Declarations<'_> {
        Declarations { caller: &self.caller, sessions: &mut self.sessions, declared: &mut self.declared }
    }

    pub(crate) fn declared(&self) -> &Declared {
        &self.declared
    }

    #[inline]
    pub(crate) fn publishing(&mut self) -> Publishing<'_> {
        let Connection { caller, publisher, sessions, quota, dispatcher, .. } = self;
        Publishing { caller, publisher, sessions, quota, dispatcher: &**dispatcher }
    }

    pub(crate) fn consuming(&mut self) -> Consuming<'_> {
        Consuming {
            caller: &self.caller,
            sessions: &mut self.sessions,
            subscriptions: &mut self.subscriptions,
        }
    }

    pub(crate) fn settler(&mut self) -> Settler<'_> {
        Settler::new(&self.caller, &mut self.sessions, &self.subscriptions)
    }

    pub(crate) fn transacting(&mut self) -> Transacting<'_> {
        let Connection { caller, publisher, sessions, quota, dispatcher, subscriptions, .. } = self;
        Transacting {
            publishing: Publishing { caller, publisher, sessions, quota, dispatcher: &**dispatcher },
            subscriptions,
        }
    }

    pub(crate) fn routed_transacting(&mut self) -> RoutedTransacting<'_> {
        let Transacting { publishing, subscriptions } = self.transacting();
        RoutedTransacting { publishing, subscriptions }
    }

    pub(crate) fn requester(&mut self) -> Requester<'_> {
        Requester { caller: &self.caller, sessions: &mut self.sessions }
    }

    pub(crate) fn subscriptions(&mut self) -> &mut Subscriptions {
        &mut self.subscriptions
    }

    pub(crate) fn next_transfer_window(&self, id: ConsumerId) -> u32 {
        self.subscriptions.next_transfer_window(&self.caller, id)
    }

    /// The output that is being sent, for a forwarded connection, which encodes whole runs of deliveries.
    pub(crate) fn taken_events(&mut self) -> &mut TakenEvents {
        &mut self.taken
    }

    /// Checks that the virtual host has capacity for more messages.
    pub(crate) fn check_room(&self, publishes: &[Publish<'_>], bytes: u64, now: Time) -> Result<(), Refusal> {
        self.caller.check_room_for(&self.quota, publishes, || bytes, now)
    }
}
