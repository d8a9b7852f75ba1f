//! The handles of a session, and what has to be released when their links end.
//!
//! The broker answers with the client's handle numbers. A handle is in use until both sides have sent `detach`.

use super::action::Action;
use super::attach::Attached;
use crate::context::{Context, session_of};
use crate::error::Fault;
use crate::procedure::Procedure;
use crate::spec::{Detach, link_error};
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::{ConsumerId, Refusal};

/// A queue whose life depends on a link.
enum Dependent {
    DynamicQueue {
        name: String,
        is_creator: bool,
    },
    /// `is_lookup` marks a link without a source, which JMS clients attach only to unsubscribe.
    DurableSubscription {
        name: String,
        is_lookup: bool,
    },
}

pub(super) enum State {
    Attached,
    /// The client has sent `detach`.
    Detaching {
        closed: bool,
    },
    /// The broker detaches the link.
    Failing(Fault),
    /// The link ends with its session, without a frame of its own.
    Ending,
    AwaitingDetach,
}

pub(super) struct Handle {
    pub(super) id: ConsumerId,
    pub(super) state: State,
    number: u32,
    dependent: Option<Dependent>,
    claim: Option<String>,
}

impl Handle {
    pub(super) fn new(channel: u16, attached: &Attached, cx: &mut Context) -> Handle {
        let request = attached.request();
        let dependent = attached.result.as_ref().ok().and_then(|(_, node)| {
            let name = node.queue.clone()?;
            if node.is_durable_subscription {
                return Some(Dependent::DurableSubscription { name, is_lookup: request.source.is_none() });
            }
            let is_dynamic = cx.dynamic_queues.attach(&name, node.created.as_ref());
            is_dynamic.then_some(Dependent::DynamicQueue { name, is_creator: node.created.is_some() })
        });
        cx.claims.extend(attached.claim.clone().map(|name| (name, (channel, request.handle))));
        Handle {
            id: attached.id,
            state: State::Attached,
            number: request.handle,
            dependent,
            claim: attached.claim.clone(),
        }
    }

    /// Deletes the queue that ends with this link, if there is one.
    pub(super) fn release(&mut self, channel: u16, cx: &mut Context) -> Procedure<Action> {
        let deletion = match (&self.dependent, &self.state) {
            (Some(Dependent::DynamicQueue { name, is_creator }), _) => {
                cx.dynamic_queues.detach(name, *is_creator)
            }
            (Some(Dependent::DurableSubscription { name, .. }), State::Detaching { closed: true }) => {
                Some(Request::DeleteQueue {
                    name: name.clone(),
                    if_unused: true,
                    if_empty: false,
                    if_drained: false,
                })
            }
            _ => None,
        };
        let number = self.number;
        Procedure::new(session_of(channel), |engine| async move {
            let Some(deletion) = deletion else { return Action::Released(number, None) };
            Action::Released(number, Some(engine.ask(deletion).await))
        })
    }

    /// Sends the broker's `detach`. Returns whether the handle is free.
    pub(super) fn finish(
        &mut self,
        channel: u16,
        deletion: Option<Result<Reply, Refusal>>,
        cx: &mut Context,
    ) -> bool {
        if let Some(name) = self.claim.take() {
            cx.claims.remove(&name);
            cx.requests.send(session_of(channel), Request::ReleaseName { name });
        }
        let mut failure = None;
        match (self.dependent.take(), deletion) {
            (Some(Dependent::DynamicQueue { name, .. }), Some(Ok(_))) => cx.dynamic_queues.remove(&name),
            (Some(Dependent::DurableSubscription { is_lookup, .. }), Some(Err(refusal)))
                if is_lookup || !matches!(refusal, Refusal::InUse(..)) =>
            {
                failure = Some(Fault::from(refusal));
            }
            _ => {}
        }
        let (closed, fault, is_free) = match std::mem::replace(&mut self.state, State::AwaitingDetach) {
            State::Detaching { closed } => (closed, failure, true),
            State::Failing(fault) => (true, Some(fault), false),
            _ => return true,
        };
        fault
            .iter()
            .filter(|fault| fault.condition != link_error::STOLEN)
            .for_each(|fault| cx.report(Some(channel), fault));
        cx.frames.send(
            channel,
            &Detach { handle: self.number, closed, error: fault.as_ref().map(Fault::as_error) },
        );
        is_free
    }
}
