//! Commands for subscriptions and their credit.

use super::{CommandContext, CommandResult, Connection, Progress, queue_name};
use crate::connection::replies::OnReply;
use crate::error::Fault;
use crate::session::{FlowMode, Session, Subscription};
use crate::spec::execution::ErrorCode;
use crate::spec::message::{
    self, AcceptMode, AcquireMode, Cancel, CreditUnit, Flow, Flush, Resume, SetFlowMode, Stop, Subscribe,
};
use crate::translate::to_map;
use fairlead_kernel::Value;
use fairlead_kernel::ids::ConsumerId;
use fairlead_kernel::selector::{self, Selector};
use fairlead_kernel::session::Request;
use fairlead_kernel::session::{CONSUMER_TIMEOUT, consumer_timeout};
use fairlead_kernel::settings::ConsumerSettings;

/// The value for unlimited credit. Spec: message.flow, field `value`.
const INFINITE: u32 = u32::MAX;

fn no_subscription(destination: &str) -> Fault {
    Fault::new(ErrorCode::NOT_FOUND, format!("no subscription has destination '{destination}'"))
}

/// Reads the selector from a subscription's arguments. An invalid one is an error that says what is wrong.
fn selector(arguments: &[(String, Value)]) -> Result<Option<Selector>, Fault> {
    let given = arguments
        .iter()
        .filter(|(name, value)| selector::ARGUMENTS.contains(&name.as_str()) && *value != Value::Void);
    let texts = given.map(|(name, value)| {
        let text = value.as_bytes().and_then(|text| std::str::from_utf8(text).ok());
        (name.as_str(), text.ok_or_else(|| Fault::invalid(format!("{name}: expected a UTF-8 string"))))
    });
    Selector::only_of(texts, Fault::invalid)
}

/// Whether these arguments include the one in which the JMS client passes its selector.
pub(super) fn has_jms_selector(arguments: &[(String, Value)]) -> bool {
    let [jms_selector, _] = selector::ARGUMENTS;
    arguments.iter().any(|(name, _)| name == jms_selector)
}

/// Whether the JMS client has created this queue for a subscription to a topic.
///
/// Newer clients repeat the selector in the queue's binding. Version 0.18 does not, so its subscriptions are recognised
/// by their generated names. A temporary queue has such a name too, but its consumers are not exclusive.
fn is_topic_subscription(queue: &str, session: &Session, client: &[(String, Value)]) -> bool {
    let client_id = client.iter().find(|(name, _)| name == "clientName").and_then(|(_, id)| id.as_bytes());
    let after_client_id = client_id.and_then(|id| queue.as_bytes().strip_prefix(id));
    session.bound_with_selector.as_deref() == Some(queue)
        || queue.starts_with("TempQueue")
        || after_client_id.is_some_and(|rest| rest.starts_with(b":"))
}

impl Connection {
    pub(super) fn subscribe(&mut self, context: CommandContext, command: &Subscribe<'_>) -> CommandResult {
        let queue = queue_name(command.queue)?;
        let destination = command.destination.unwrap_or_default();
        let most = self.config.subscriptions_max;
        let Some(session) = self.sessions.get_mut(&context.channel) else { return Ok(Progress::Complete) };
        if session.subscriptions.has(destination) {
            let text = format!("a subscription with destination '{destination}' already exists");
            return Err(Fault::new(ErrorCode::NOT_ALLOWED, text));
        }
        if session.subscriptions.len() >= most as usize {
            let text = format!("a session may have at most {most} subscriptions");
            return Err(Fault::new(ErrorCode::RESOURCE_LIMIT_EXCEEDED, text));
        }
        let mut arguments = to_map(command.arguments.unwrap_or_default())?;
        let selector = selector(&arguments)?;
        if command.exclusive
            && selector.is_some()
            && has_jms_selector(&arguments)
            && self
                .opened
                .as_ref()
                .is_some_and(|opened| is_topic_subscription(queue, session, &opened.client))
        {
            arguments.push((selector::TOPIC_SUBSCRIBER.to_owned(), Value::Boolean(true)));
        }
        let timeout = arguments.iter().find(|(name, _)| name == CONSUMER_TIMEOUT);
        let timeout = timeout.map(|(_, value)| consumer_timeout(value)).transpose();
        let timeout = timeout
            .map_err(|expected| Fault::invalid(format!("{CONSUMER_TIMEOUT} is invalid, {expected}")))?;
        self.timers.note_consumer_timeout(timeout);
        self.last_consumer += 1;
        let consumer = ConsumerId(self.last_consumer);
        // If it is missing, it means `explicit` here.
        let explicit = command.accept_mode.unwrap_or_default() == AcceptMode::EXPLICIT;
        let acquires = command.acquire_mode.unwrap_or_default() == AcquireMode::PRE_ACQUIRED;
        let settings = ConsumerSettings {
            tag: destination.to_owned(),
            acknowledge: explicit,
            exclusive: command.exclusive,
            granted: true,
            browse: !acquires,
            selector,
            arguments,
            ..ConsumerSettings::default()
        };
        session.subscriptions.insert(Subscription {
            consumer,
            destination: destination.into(),
            queue: queue.into(),
            timeout,
            explicit,
            acquires,
            is_lost: false,
            flow: FlowMode::default(),
            window: 0,
            messages: Some(0),
            bytes: Some(0),
        });
        let request = Request::Subscribe { consumer, queue: queue.to_owned(), settings: Box::new(settings) };
        self.ask_for(context, request, OnReply::Subscribed { consumer })
    }

    fn named(
        &mut self,
        context: CommandContext,
        destination: Option<&str>,
    ) -> Result<&mut Subscription, Fault> {
        let destination = destination.unwrap_or_default();
        self.sessions
            .get_mut(&context.channel)
            .and_then(|session| session.subscriptions.named(destination))
            .ok_or_else(|| no_subscription(destination))
    }

    pub(super) fn cancel(&mut self, context: CommandContext, command: &Cancel<'_>) -> CommandResult {
        let consumer = self.named(context, command.destination)?.consumer;
        let request = Request::Unsubscribe { consumer };
        self.ask_for(context, request, OnReply::Unsubscribed { consumer })
    }

    pub(super) fn set_flow_mode(
        &mut self,
        context: CommandContext,
        command: &SetFlowMode<'_>,
    ) -> CommandResult {
        let subscription = self.named(context, command.destination)?;
        subscription.flow = match command.flow_mode.unwrap_or_default() {
            message::FlowMode::CREDIT => FlowMode::Credit,
            message::FlowMode::WINDOW => FlowMode::Window,
            message::FlowMode(other) => return Err(Fault::invalid(format!("unknown flow-mode {other}"))),
        };
        Ok(Progress::Complete)
    }

    pub(super) fn message_flow(&mut self, context: CommandContext, command: &Flow<'_>) -> CommandResult {
        let value = command.value.unwrap_or(0);
        let subscription = self.named(context, command.destination)?;
        let consumer = subscription.consumer;
        let finite = (value != INFINITE).then_some(value);
        let (messages, bytes) = match command.unit.unwrap_or_default() {
            CreditUnit::MESSAGE => (finite, Some(0)),
            CreditUnit::BYTE => (Some(0), finite.map(u64::from)),
            CreditUnit(other) => return Err(Fault::invalid(format!("unknown credit-unit {other}"))),
        };
        subscription.granted(messages, bytes);
        if subscription.awaits_deleted_queue() {
            self.report_deleted_queue(context.channel, consumer);
            return Ok(Progress::Pending);
        }
        self.request(context.session(), Request::Grant { consumer, messages, bytes });
        Ok(Progress::Complete)
    }

    /// Handles message.resume. Nothing of an interrupted transfer is kept, so its sender starts again.
    pub(super) fn message_resume(&mut self, context: CommandContext, command: &Resume<'_>) -> CommandResult {
        let name = command.destination.unwrap_or_default().to_owned();
        self.ask_for(context, Request::DescribeExchange { name: name.clone() }, OnReply::ResumedTo { name })
    }

    /// Handles message.flush: sends what the credit allows, then takes away the rest of the credit.
    pub(super) fn message_flush(&mut self, context: CommandContext, command: &Flush<'_>) -> CommandResult {
        let consumer = self.named(context, command.destination)?.consumer;
        self.ask_for(context, Request::Flush { consumer }, OnReply::Stopped { consumer })
    }

    pub(super) fn message_stop(&mut self, context: CommandContext, command: &Stop<'_>) -> CommandResult {
        let consumer = self.named(context, command.destination)?.consumer;
        self.ask_for(context, Request::TakeCredit { consumer }, OnReply::Stopped { consumer })
    }
}
