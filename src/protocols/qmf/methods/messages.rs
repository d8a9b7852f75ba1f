//! Purges, moves and reroutes messages for consoles: some or all, selected by a header.

use super::declare::condition;
use super::{Fault, Outcome, nothing};
use crate::AgentTask;
use crate::message::Fields;
use fairlead_engine::auth::needs::Right;
use fairlead_engine::operations::Operation;
use fairlead_kernel::Refusal;
use fairlead_kernel::settings::Destination;

/// Reads a number of messages. 0 means all, and becomes `None`.
fn number(arguments: &Fields, name: &str) -> Result<Option<u64>, Fault> {
    match arguments.get(name) {
        None => Ok(None),
        Some(_) => match arguments.number(name) {
            Some(number) => Ok(Some(number).filter(|number| *number != 0)),
            None => Err(Fault::parameter(format!("{name} is not a non-negative integer"))),
        },
    }
}

/// Reports a missing queue or exchange as a wrong parameter.
fn missing(refusal: Refusal) -> Fault {
    match refusal {
        Refusal::NotFound(..) => Fault::parameter(refusal.to_string()),
        other => other.into(),
    }
}

impl AgentTask {
    pub(super) async fn purge(&mut self, queue: &str, arguments: &Fields) -> Outcome {
        let operation =
            Operation { header: condition(arguments)?, most: number(arguments, "request")?, to: None };
        self.operate(queue, &operation).await
    }

    pub(super) async fn reroute(&mut self, queue: &str, arguments: &Fields) -> Outcome {
        let header = condition(arguments)?;
        let most = number(arguments, "request")?;
        let exchange = if arguments.flag("useAltExchange") {
            let look =
                self.agent.broker.reports().queue_details(&self.agent.vhost, Some(queue)).into_iter().next();
            let alternate = look.and_then(|look| look.report.settings.alternate.clone());
            alternate.ok_or_else(|| Fault::parameter(format!("queue '{queue}' has no alternate exchange")))?
        } else {
            arguments.text("exchange").unwrap_or_default().to_owned()
        };
        self.operate(queue, &Operation { most, header, to: Some(Destination::Exchange(exchange)) }).await
    }

    pub(super) async fn move_messages(&mut self, arguments: &Fields) -> Outcome {
        let header = condition(arguments)?;
        let most = number(arguments, "qty")?;
        let (from, to) = (arguments.text("srcQueue"), arguments.text("destQueue"));
        let (Some(from), Some(to)) = (from, to) else {
            return Err(Fault::parameter("srcQueue or destQueue is missing"));
        };
        self.operate(from, &Operation { most, header, to: Some(Destination::Queue(to.to_owned())) }).await
    }

    async fn operate(&mut self, queue: &str, operation: &Operation) -> Outcome {
        self.connection.caller().permit_taking(queue)?;
        match &operation.to {
            Some(Destination::Queue(name)) => self.connection.caller().permit(&[Right::Write.queue(name)])?,
            Some(Destination::Exchange(name)) => self.connection.caller().permit_any_key(name)?,
            None => {}
        }
        let operated = self
            .agent
            .broker
            .operations()
            .operate(&self.agent.vhost, queue, operation)
            .await
            .map_err(missing)?;
        let what = if operation.to.is_some() { "moved" } else { "purged" };
        let messages = operated.outcome();
        self.connection
            .caller()
            .audit_change(queue, &format!("{messages} messages {what} by a management console"));
        // If the broker has stopped, nobody receives the answer.
        let _ = operated.on_disk().await;
        nothing()
    }
}
