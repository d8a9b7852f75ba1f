//! A session: its frames, and the start and end of its links.
//!
//! Whatever needs replies from the engine is a [`Procedure`]. A session runs one at a time and gets no frames
//! meanwhile, so a client may send frames for a link without waiting for the broker's `attach`.

mod action;
mod attach;
mod handles;
mod incoming;
mod outgoing;
mod window;

pub(crate) use action::Action;
pub use incoming::Batch;
pub(crate) use incoming::{PublishResult, Transfers, Unconfirmed};
pub(crate) use outgoing::return_unsent;

use crate::codec::Reader;
use crate::context::{Context, session_of};
use crate::error::Fault;
use crate::procedure::{Procedure, Progress};
use crate::spec::{Attach, Begin, Detach, Disposition, End, Flow, Transfer};
use crate::spec::{amqp_error, connection_error, descriptor, role, session_error};
use crate::transactions::{self, Discharge};
use attach::{Attached, Endpoint};
use fairlead_adapter::SessionSummary;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{
    Delivery, Request, SessionEnd, SettlementBounds, Unsettled, UnsettledDeliveries,
};
use fairlead_kernel::{ConsumerId, SessionId, Time};
use handles::{Handle, State};
use incoming::Incoming;
use outgoing::Outgoing;
use std::collections::{BTreeMap, VecDeque};
use window::Window;

/// Whether a frame is consumed.
pub(crate) enum Handled {
    Done,
    /// The frame must be decoded again when the pending publishes and requests are processed.
    Retry,
}

/// Why a session ends.
enum Cause {
    Client,
    Error(Fault),
    Connection,
}

enum Phase {
    Open,
    /// The remaining procedures run, and then the links are released.
    Ending(Cause, SessionEnd),
    /// The engine closes the session.
    Closing(Cause),
    AwaitingEnd,
    Ended,
}

pub(crate) struct Session {
    channel: u16,
    phase: Phase,
    window: Window,
    handles: BTreeMap<u32, Handle>,
    incoming: Incoming,
    outgoing: Outgoing,
    procedures: VecDeque<Procedure<Action>>,
}

impl Session {
    pub(crate) fn begin(channel: u16, begin: &Begin<'_>, cx: &mut Context) -> Result<Session, Fault> {
        if begin.remote_channel.is_some() {
            return Err(Fault::invalid("expected no remote-channel, because the broker begins no sessions"));
        }
        cx.requests.send(session_of(channel), Request::OpenSession);
        Ok(Session {
            channel,
            phase: Phase::Open,
            window: Window::begin(channel, begin, cx),
            handles: BTreeMap::new(),
            incoming: Incoming::new(cx),
            outgoing: Outgoing::default(),
            procedures: VecDeque::new(),
        })
    }

    /// Handles a frame whose descriptor is read. An error ends the connection.
    pub(crate) fn handle_frame<'a>(
        &mut self,
        descriptor: u64,
        mut body: Reader<'a>,
        batch: &mut Batch<'a>,
        cx: &mut Context,
    ) -> Result<Handled, Fault> {
        let result = match descriptor {
            descriptor::END => {
                cx.schedule(self.channel, Action::End(end_after(body.fields::<End>()?.error.is_some())));
                Ok(())
            }
            descriptor::TRANSFER => {
                let transfer: Transfer = body.fields()?;
                if let Handled::Retry =
                    self.incoming.handle_transfer(&transfer, body.rest(), batch, &mut self.window, cx)?
                {
                    return Ok(Handled::Retry);
                }
                self.check_transfer(transfer.handle, cx)
            }
            descriptor::DISPOSITION => self.handle_disposition(&body.fields()?, cx),
            _ if !matches!(self.phase, Phase::Open) => Ok(()),
            descriptor::FLOW => self.handle_flow(&body.fields()?, cx),
            descriptor::ATTACH => match body.fields()? {
                Attach { handle, .. } if handle >= cx.config.max_links => {
                    let text =
                        format!("handle {handle} is above the handle-max of {}", cx.config.max_links - 1);
                    return Err(Fault::new(connection_error::FRAMING_ERROR, text));
                }
                attach => self.handle_attach(&attach, cx),
            },
            _ => self.handle_detach(&body.fields()?, cx),
        };
        if let Err(fault) = result {
            cx.schedule(self.channel, Action::Fail(fault));
        }
        Ok(Handled::Done)
    }

    fn handle_disposition(&mut self, disposition: &Disposition<'_>, cx: &mut Context) -> Result<(), Fault> {
        // The broker keeps nothing about a transfer once it has sent the outcome.
        if disposition.role == role::SENDER {
            return Ok(());
        }
        let result = match self.phase {
            Phase::Open => self.outgoing.handle_disposition(disposition, &mut self.window, cx),
            _ => Err(Fault::new(
                amqp_error::ILLEGAL_STATE,
                "a delivery was settled after the end of its session",
            )),
        };
        // Another session could still commit the transaction.
        result.inspect_err(|fault| cx.transactions.fail(outgoing::transaction_of(disposition.state), fault))
    }

    fn link_of(&self, handle: u32) -> Result<ConsumerId, Fault> {
        let unattached =
            || Fault::new(session_error::UNATTACHED_HANDLE, format_args!("no link has the handle {handle}"));
        self.handles.get(&handle).map(|handle| handle.id).ok_or_else(unattached)
    }

    fn check_transfer(&mut self, handle: u32, cx: &mut Context) -> Result<(), Fault> {
        if self.outgoing.handle_of(self.link_of(handle)?).is_some() {
            return Err(Fault::new(
                amqp_error::ILLEGAL_STATE,
                "expected transfers only on links where the client is the sender",
            ));
        }
        self.window.count_received(1, cx);
        Ok(())
    }

    fn handle_attach(&mut self, attach: &Attach<'_>, cx: &mut Context) -> Result<(), Fault> {
        if self.handles.contains_key(&attach.handle) {
            return Err(Fault::new(
                session_error::HANDLE_IN_USE,
                format_args!("another link has the handle {}", attach.handle),
            ));
        }
        let procedure = attach::procedure(self.channel, attach, cx)?;
        cx.schedule(self.channel, Action::Run(procedure));
        Ok(())
    }

    fn handle_flow(&mut self, flow: &Flow<'_>, cx: &mut Context) -> Result<(), Fault> {
        self.window.handle_flow(flow)?;
        let link = flow.handle.map(|handle| self.link_of(handle)).transpose()?;
        self.outgoing.handle_flow(link, flow, &mut self.window, cx);
        match flow.handle {
            Some(handle) => self.incoming.handle_flow(handle, flow, &mut self.window, cx),
            None if flow.echo => self.window.send_flow(Flow::default(), cx),
            None => {}
        }
        Ok(())
    }

    fn handle_detach(&mut self, detach: &Detach<'_>, cx: &mut Context) -> Result<(), Fault> {
        self.link_of(detach.handle)?;
        match self.detach(
            detach.handle,
            State::Detaching { closed: detach.closed },
            end_after(detach.error.is_some()),
            cx,
        ) {
            Some(procedure) => cx.schedule(self.channel, Action::Run(procedure)),
            None => drop(self.handles.remove(&detach.handle)),
        }
        Ok(())
    }

    pub(crate) fn apply(&mut self, action: Action, cx: &mut Context) {
        let window = &mut self.window;
        match action {
            Action::Run(procedure) => self.procedures.push_back(procedure),
            Action::Reply(result) => {
                if let Some(procedure) = self.procedures.front_mut() {
                    procedure.set_reply(result);
                }
            }
            Action::Attached(attached) => self.finish_attach(*attached, cx),
            Action::Resolved(route) => self.incoming.set_resolved(route),
            Action::Respond(request, response) => {
                let Some(name) = self.incoming.management_name(&request) else { return };
                let failure = self.outgoing.respond(name, response, window, cx).err();
                self.incoming.conclude(&request, &failure.into(), window, cx);
            }
            Action::Drained(link) => self.outgoing.handle_drained(link, window, cx),
            Action::Cancelled(link) => {
                let Some(handle) = self.outgoing.handle_of(link) else { return };
                self.fail_link(
                    handle,
                    Fault::new(amqp_error::RESOURCE_DELETED, "the queue was deleted or is unavailable"),
                    cx,
                );
            }
            Action::Discharge(discharge, failure) => {
                let request = discharge.request;
                match discharge.execute(failure, cx) {
                    Ok(procedure) => self.procedures.push_front(procedure),
                    Err(fault) => self.answer_discharge(request, Some(fault), cx),
                }
            }
            Action::Discharged(mut discharged) => {
                transactions::finish(&mut discharged, cx);
                self.answer_discharge(discharged.request, discharged.failure, cx);
            }
            Action::TransactionEnded(session, work, ending) => {
                self.outgoing.end_transaction(session, work, ending, window, cx)
            }
            Action::FailLink(handle, fault) => self.fail_link(handle, fault, cx),
            Action::Unsubscribed(handles, end) => self.release_links(&handles, end, cx),
            Action::Released(number, deletion) => {
                if self
                    .handles
                    .get_mut(&number)
                    .is_some_and(|handle| handle.finish(self.channel, deletion, cx))
                {
                    self.handles.remove(&number);
                }
            }
            Action::Fail(fault) => self.end(Cause::Error(fault), SessionEnd::Broken),
            Action::End(end) => self.end(Cause::Client, end),
            Action::CloseConnection(end) => self.end(Cause::Connection, end),
            Action::Closed => self.finish_end(cx),
        }
    }

    /// Runs procedures until one needs a reply, and returns the engine session on which that will come.
    pub(crate) fn run_procedures(&mut self, cx: &mut Context) -> Option<SessionId> {
        loop {
            if self.procedures.is_empty() {
                self.continue_ending(cx);
            }
            let procedure = self.procedures.front_mut()?;
            match procedure.advance() {
                Progress::Request(request) => cx.requests.send(procedure.session, request),
                Progress::Waiting => return Some(procedure.session),
                Progress::Done(action) => {
                    self.procedures.pop_front();
                    self.apply(action, cx);
                }
            }
        }
    }

    fn finish_attach(&mut self, attached: Attached, cx: &mut Context) {
        let handle = attached.request().handle;
        attached.answer(self.channel, cx);
        self.handles.insert(handle, Handle::new(self.channel, &attached, cx));
        match attached.result {
            Ok((Endpoint::Incoming(link), _)) => self.incoming.insert(link, &mut self.window, cx),
            Ok((Endpoint::Outgoing(link), _)) => {
                cx.timers.note_consumer_timeout(link.timeout);
                self.outgoing.insert(link)
            }
            Err(fault) => self.fail_link(handle, fault, cx),
        }
    }

    fn answer_discharge(&mut self, request: Option<Transfers>, failure: Option<Fault>, cx: &mut Context) {
        // The engine closes the connection if the outcome of a commit is unknown, which is not a rollback.
        let is_known = failure.is_none() || matches!(self.phase, Phase::Open);
        if let Some(request) = request.filter(|_| is_known) {
            self.conclude_publishes(&request, &failure.into(), cx);
        }
    }

    fn fail_link(&mut self, handle: u32, fault: Fault, cx: &mut Context) {
        let procedure = self.detach(handle, State::Failing(fault), SessionEnd::InOrder, cx);
        self.procedures.extend(procedure);
    }

    /// Starts to detach a link, unless that has begun already.
    fn detach(
        &mut self,
        number: u32,
        state: State,
        end: SessionEnd,
        cx: &mut Context,
    ) -> Option<Procedure<Action>> {
        self.handles.get_mut(&number).filter(|handle| matches!(handle.state, State::Attached))?.state = state;
        Some(self.stop_links(vec![number], end, cx))
    }

    pub(crate) fn links(&self) -> usize {
        self.handles.len()
    }

    /// Stops all these links before any returns its deliveries, which would otherwise go to the others.
    fn stop_links(&mut self, numbers: Vec<u32>, end: SessionEnd, cx: &mut Context) -> Procedure<Action> {
        numbers.iter().for_each(|number| self.incoming.remove(*number, cx));
        let links = numbers.iter().filter_map(|number| self.handles.get(number)).map(|handle| handle.id);
        let consumers: Vec<ConsumerId> = links.filter(|link| self.outgoing.stop(*link)).collect();
        Procedure::new(session_of(self.channel), |engine| async move {
            for consumer in consumers {
                // A consumer whose queue cannot be reached is gone as well.
                let _ = engine.ask(Request::Unsubscribe { consumer }).await;
            }
            Action::Unsubscribed(numbers, end)
        })
    }

    fn release_links(&mut self, numbers: &[u32], end: SessionEnd, cx: &mut Context) {
        let links: Vec<ConsumerId> = numbers.iter().filter_map(|number| self.link_of(*number).ok()).collect();
        for id in links.iter().flat_map(|link| cx.transactions.declared_by(*link)).collect::<Vec<_>>() {
            self.procedures.extend(Discharge { id, commits: false, request: None }.execute(None, cx));
        }
        self.outgoing.remove(&links, end, &mut self.window, cx);
        for number in numbers {
            self.procedures
                .extend(self.handles.get_mut(number).map(|handle| handle.release(self.channel, cx)));
        }
    }

    fn end(&mut self, cause: Cause, end: SessionEnd) {
        match (&mut self.phase, cause) {
            (Phase::Open, cause) => {
                self.outgoing.stop_all();
                self.phase = Phase::Ending(cause, end);
            }
            (_, Cause::Error(_)) => {}
            (Phase::Ending(earlier, _) | Phase::Closing(earlier), cause) => *earlier = cause,
            (Phase::AwaitingEnd | Phase::Ended, _) => self.phase = Phase::Ended,
        }
    }

    /// Adds the next procedure of an ending session.
    fn continue_ending(&mut self, cx: &mut Context) {
        let Phase::Ending(cause, end) = &mut self.phase else { return };
        let end = *end;
        // The end of a connection releases all its consumers, dynamic queues and transactions at once.
        self.handles.retain(|_, handle| {
            matches!(handle.state, State::Attached) && !matches!(cause, Cause::Connection)
        });
        let procedure = if self.handles.is_empty() {
            self.phase = Phase::Closing(std::mem::replace(cause, Cause::Connection));
            let deliveries = cx.transactions.end_session(self.channel);
            if !deliveries.is_empty() {
                cx.requests.send(session_of(self.channel), Request::KeepDeliveries { deliveries });
            }
            let unsettled = self.take_unsettled(cx);
            Procedure::new(session_of(self.channel), |engine| async move {
                // The session is gone whatever the reply is.
                let _ = engine.ask(Request::CloseSession { end, unsettled }).await;
                Action::Closed
            })
        } else {
            self.handles.values_mut().for_each(|handle| handle.state = State::Ending);
            self.stop_links(self.handles.keys().copied().collect(), end, cx)
        };
        self.procedures.push_back(procedure);
    }

    fn finish_end(&mut self, cx: &mut Context) {
        match std::mem::replace(&mut self.phase, Phase::Ended) {
            Phase::Closing(Cause::Client) => cx.frames.send(self.channel, &End { error: None }),
            Phase::Closing(Cause::Error(fault)) => {
                cx.report(Some(self.channel), &fault);
                cx.frames.send(self.channel, &End { error: Some(fault.as_error()) });
                self.phase = Phase::AwaitingEnd;
            }
            _ => {}
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended)
    }

    #[inline]
    pub(crate) fn whole_transfers<'a>(
        &mut self,
        bytes: &'a [u8],
        max: usize,
        batch: &mut Batch<'a>,
        cx: &mut Context,
    ) -> usize {
        self.incoming.whole_transfers(bytes, max, batch, &mut self.window, cx)
    }

    pub(crate) fn conclude_publishes(
        &mut self,
        transfers: &Transfers,
        result: &PublishResult,
        cx: &mut Context,
    ) {
        self.incoming.conclude(transfers, result, &mut self.window, cx);
    }

    /// Withdraws or restores the credit of publishers, after [`Context::blocked_bytes`] has changed.
    pub(crate) fn announce_credit(&mut self, cx: &mut Context) {
        self.incoming.announce_credit(&mut self.window, cx);
    }

    #[inline]
    pub(crate) fn deliver(&mut self, delivery: &Delivery<'_>, output: &mut Output, cx: &mut Context) {
        self.outgoing.deliver(delivery, output, &mut self.window, cx);
    }

    pub(crate) fn check_settlements(
        &mut self,
        unread_until: Time,
        bounds: &dyn SettlementBounds,
        cx: &mut Context,
    ) {
        self.outgoing.check_settlements(self.channel, unread_until, bounds, cx);
    }

    pub(crate) fn unsettled(&self) -> &UnsettledDeliveries {
        self.outgoing.unsettled()
    }

    /// Removes all links. Returns the deliveries that have no default outcome.
    pub(crate) fn take_unsettled(&mut self, cx: &mut Context) -> Vec<Unsettled> {
        self.outgoing.remove_all(self.channel, cx)
    }

    pub(crate) fn summary(&self) -> SessionSummary {
        SessionSummary {
            number: session_of(self.channel).0,
            unsettled: self.unsettled().len() as u64,
            ..self.incoming.summary()
        }
    }
}

fn end_after(has_error: bool) -> SessionEnd {
    if has_error { SessionEnd::Broken } else { SessionEnd::InOrder }
}
