//! Purges, moves and reroutes messages for consoles: some or all, selected by a header.

use super::declare::condition;
use super::{Fault, Outcome, nothing};
use crate::qmf::AgentTask;
use crate::qmf::message::Fields;
use fairlead_amqp_0_10::translate::without_trace;
use fairlead_engine::auth::needs::Right;
use fairlead_engine::operations::{MoveTo, Operated, Selection};
use fairlead_kernel::message::{HeadReaders, Message};
use fairlead_kernel::{MessageView, Origin, Refusal, Value};
use std::sync::Arc;

/// Reads a number of messages. 0 means all, and becomes `None`.
fn number(arguments: &Fields, name: &str) -> Result<Option<u64>, Fault> {
    match arguments.get(name) {
        None => Ok(None),
        Some(_) => match arguments.number(name) {
            Some(number) => Ok(Some(number).filter(|number| *number != 0)),
            None => Err(Fault::parameter(format!("{name} is no whole number from 0"))),
        },
    }
}

fn message_filter(
    readers: HeadReaders,
    wanted: Option<(String, Value)>,
) -> impl Fn(&MessageView<'_>) -> bool {
    move |message| match &wanted {
        None => true,
        Some((name, value)) => {
            let header = readers.of(message.origin).header(message.head, name);
            header.is_some_and(|found| found.means_same(value))
        }
    }
}

/// Removes the trace of brokers that a message has passed, since a rerouted message starts its way anew.
fn without_old_trace(message: Arc<Message>) -> Arc<Message> {
    let head = if message.origin == Origin::Amqp010 { without_trace(&message.head) } else { None };
    match head {
        None => message,
        Some(head) => Arc::new(Message { head: head.into(), ..Arc::unwrap_or_clone(message) }),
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
        self.connection.permit(&[Right::Read.queue(queue)])?;
        let wanted = condition(arguments)?;
        let most = number(arguments, "request")?;
        let picks = message_filter(*self.agent.broker.readers(), wanted);
        let broker = &self.agent.broker;
        let operated = {
            let selection = Selection { most, picks: &picks, rewrite: &|message| message };
            broker.purge_selected(&self.agent.vhost, queue, &selection).map_err(missing)?
        };
        self.finish(queue, "purged", &operated).await
    }

    pub(super) async fn reroute(&mut self, queue: &str, arguments: &Fields) -> Outcome {
        let wanted = condition(arguments)?;
        let most = number(arguments, "request")?;
        let exchange = if arguments.flag("useAltExchange") {
            let look = self.agent.broker.queue_details(&self.agent.vhost, Some(queue)).into_iter().next();
            let alternate = look.and_then(|look| look.report.settings.alternate.clone());
            alternate.ok_or_else(|| Fault::parameter(format!("queue '{queue}' has no alternate exchange")))?
        } else {
            arguments.text("exchange").unwrap_or_default().to_owned()
        };
        self.send_on(queue, MoveTo::Exchange(&exchange), (most, wanted), &without_old_trace).await
    }

    pub(super) async fn move_messages(&mut self, arguments: &Fields) -> Outcome {
        let wanted = condition(arguments)?;
        let most = number(arguments, "qty")?;
        let (from, to) = (arguments.text("srcQueue"), arguments.text("destQueue"));
        let (Some(from), Some(to)) = (from, to) else {
            return Err(Fault::parameter("srcQueue or destQueue is missing"));
        };
        self.send_on(from, MoveTo::Queue(to), (most, wanted), &|message| message).await
    }

    async fn send_on(
        &mut self,
        queue: &str,
        to: MoveTo<'_>,
        (most, wanted): (Option<u64>, Option<(String, Value)>),
        rewrite: &(dyn Fn(Arc<Message>) -> Arc<Message> + Sync),
    ) -> Outcome {
        self.connection.permit(&[Right::Read.queue(queue)])?;
        match to {
            MoveTo::Queue(name) => self.connection.permit(&[Right::Write.queue(name)])?,
            MoveTo::Exchange(name) => self.connection.permit_any_key(name)?,
        }
        let operated = {
            let picks = message_filter(*self.agent.broker.readers(), wanted);
            let selection = Selection { most, picks: &picks, rewrite };
            self.agent.broker.move_selected(&self.agent.vhost, queue, to, &selection).map_err(missing)?
        };
        self.finish(queue, "moved", &operated).await
    }

    async fn finish(&self, queue: &str, what: &str, operated: &Operated) -> Outcome {
        let messages = operated.messages;
        self.connection
            .audit_change(queue, &format!("{messages} messages {what} at a management console's word"));
        self.agent.broker.operated(operated).await;
        nothing()
    }
}
