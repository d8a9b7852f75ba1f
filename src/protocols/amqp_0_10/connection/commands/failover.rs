//! Commands that name the exchange `amq.failover`. The engine does not know this exchange.

use super::{CommandContext, CommandResult, Connection, Progress};
use crate::connection::replies::OnReply;
use crate::error::{Fault, of_refusal};
use crate::failover::EXCHANGE;
use crate::spec::exchange::{Declare, ExchangeQueryResult};
use crate::spec::execution::ErrorCode;
use fairlead_kernel::ids::SessionId;
use fairlead_kernel::refusal::{Refusal, Resource};
use fairlead_kernel::session::{BindingFound, Reply, Request};
use fairlead_kernel::settings::{Binding, Destination, MatchMode};

/// The most queues that one session may bind. Clients need one.
const BINDINGS_MAX: usize = 16;

/// A queue with this many ready messages cannot be bound. Each new binding adds a message that flow control
/// does not stop, so a client could otherwise fill the memory by binding and unbinding.
const BACKLOG_MAX: u64 = 1000;

/// The reply that a command is waiting for.
#[derive(Debug)]
pub(in crate::connection) enum FailoverStep {
    /// The queue of a new binding was looked up.
    QueueFound { queue: String },
    /// The engine has checked the permissions for a new binding.
    Permitted { queue: String },
    /// Answers exchange.bound.
    BindingFound { queue: Option<String> },
}

impl Connection {
    /// Whether a command names the failover exchange, and this broker has it.
    pub(super) fn is_failover_exchange(&self, name: Option<&str>) -> bool {
        name == Some(EXCHANGE) && self.config.failover.is_some()
    }

    /// Old JMS clients declare the exchange without the passive flag, so both forms are accepted.
    pub(super) fn failover_declare(command: &Declare<'_>) -> CommandResult {
        if matches!(command.type_, None | Some("" | EXCHANGE)) {
            return Ok(Progress::Complete);
        }
        Err(Fault::new(ErrorCode::NOT_ALLOWED, format!("exchange '{EXCHANGE}' is of type {EXCHANGE}")))
    }

    pub(super) fn failover_query(&mut self, context: CommandContext) -> Progress {
        let result = ExchangeQueryResult { type_: Some(EXCHANGE), ..ExchangeQueryResult::default() };
        self.send_result(context.channel, context.number, &result);
        Progress::Complete
    }

    pub(super) fn failover_bind(&mut self, context: CommandContext, queue: &str) -> CommandResult {
        let request = Request::DeclareQueue { name: queue.to_owned(), settings: None };
        let step = FailoverStep::QueueFound { queue: queue.to_owned() };
        self.ask_for(context, request, OnReply::Failover(step))
    }

    pub(super) fn failover_unbind(&mut self, context: CommandContext, queue: &str) -> Progress {
        if let Some(session) = self.sessions.get_mut(&context.channel) {
            session.failover_bindings.remove(queue);
        }
        Progress::Complete
    }

    /// Continues a command after the engine's reply.
    pub(in crate::connection) fn failover_answered(
        &mut self,
        channel: u16,
        number: u64,
        step: FailoverStep,
        result: Result<Reply, Refusal>,
    ) -> Result<(), Fault> {
        match (step, result) {
            (FailoverStep::QueueFound { queue }, Ok(Reply::Queue { messages, .. })) => {
                return self.check_failover_permissions(channel, number, queue, messages);
            }
            (FailoverStep::Permitted { queue }, Err(Refusal::NotFound(Resource::Exchange, _))) => {
                self.add_failover_binding(channel, queue)?;
            }
            (FailoverStep::BindingFound { queue }, Ok(Reply::BindingFound(found))) => {
                let bindings = self.sessions.get(&channel).map(|session| &session.failover_bindings);
                let queue_matched =
                    queue.is_none_or(|queue| bindings.is_some_and(|it| it.contains_key(&queue)));
                let found = BindingFound {
                    exchange: true,
                    queue: found.queue,
                    queue_matched,
                    key_matched: true,
                    arguments_matched: true,
                };
                self.binding_found(channel, number, found);
            }
            (_, Err(refusal)) => return Err(of_refusal(&refusal)),
            (step, Ok(_)) => debug_assert!(false, "unexpected reply to {step:?}"),
        }
        self.complete(channel, number);
        Ok(())
    }

    /// Asks the engine for the binding. The engine checks the permissions before it looks for the exchange, so
    /// the refusal `NotFound` means that the client may bind this queue.
    fn check_failover_permissions(
        &mut self,
        channel: u16,
        number: u64,
        queue: String,
        messages: u64,
    ) -> Result<(), Fault> {
        if messages >= BACKLOG_MAX {
            let text = format!(
                "queue '{queue}' has {messages} messages, expected fewer than {BACKLOG_MAX} for a binding to \
                 {EXCHANGE}"
            );
            return Err(Fault::new(ErrorCode::RESOURCE_LIMIT_EXCEEDED, text));
        }
        let request = Request::BindKey(Binding {
            source: EXCHANGE.to_owned(),
            destination: Destination::Queue(queue.clone()),
            key: String::new(),
            match_mode: MatchMode::All,
            arguments: Vec::new(),
        });
        let on_reply = OnReply::Failover(FailoverStep::Permitted { queue });
        self.ask(SessionId(channel), request, Some(number), on_reply);
        Ok(())
    }

    fn add_failover_binding(&mut self, channel: u16, queue: String) -> Result<(), Fault> {
        let (Some(failover), Some(opened), Some(session)) =
            (self.config.failover.clone(), &self.opened, self.sessions.get_mut(&channel))
        else {
            return Ok(());
        };
        // An earlier binding of this name is replaced, because its queue may have been deleted and declared
        // again, and the new queue needs the list.
        let bindings = &mut session.failover_bindings;
        bindings.retain(|name, binding| *name != queue && binding.has_queue());
        if bindings.len() >= BINDINGS_MAX {
            let text = format!("a session may bind at most {BINDINGS_MAX} queues to {EXCHANGE}");
            return Err(Fault::new(ErrorCode::RESOURCE_LIMIT_EXCEEDED, text));
        }
        let binding = failover.bind(&opened.virtual_host, &queue);
        bindings.insert(queue, binding);
        Ok(())
    }
}
