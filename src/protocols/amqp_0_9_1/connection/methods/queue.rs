//! Class queue. Spec: AMQP 0-9-1 reference, class queue.

use super::super::Connection;
use super::super::replies::OnReply;
use super::MethodContext;
use super::exchange::reserved;
use crate::error::Fault;
use crate::spec::{ReplyCode, queue};
use crate::translate::names::{REPLY_TO, REPLY_TO_PREFIX, RESERVED_PREFIX, without_line_ends};
use crate::translate::{ExchangeOrQueue, binding, queue_settings};
use fairlead_kernel::session::Request;

impl Connection {
    pub(super) fn queue_declare(
        &mut self,
        context: MethodContext,
        method: &queue::Declare<'_>,
    ) -> Result<(), Fault> {
        let no_wait = method.no_wait;
        let given = &*without_line_ends(method.queue);
        if given == REPLY_TO || given.starts_with(REPLY_TO_PREFIX) {
            self.check_reply_address(context, given, no_wait);
            return Ok(());
        }
        let (name, settings) = if method.passive {
            (given.to_owned(), None)
        } else {
            // Spec: queue.declare, rules "default-name" and "reserved-prefix".
            let name = match given {
                "" => self.names.next("amq.gen-"),
                name if name.starts_with(RESERVED_PREFIX) => return Err(reserved("queue", name)),
                name => name.to_owned(),
            };
            let settings = queue_settings(method, &name, self.virtual_host())?;
            (name, Some(Box::new(settings)))
        };
        self.ask_for(context, Request::DeclareQueue { name, settings }, OnReply::QueueDeclared { no_wait });
        Ok(())
    }

    /// Answers declarations of direct reply-to names. The pseudo-queue always exists, and an address exists
    /// as long as its consumer.
    fn check_reply_address(&mut self, context: MethodContext, name: &str, no_wait: bool) {
        match name.strip_prefix(REPLY_TO_PREFIX) {
            Some(token) => {
                let request = Request::CheckReplyAddress { token: token.to_owned() };
                self.ask_for(
                    context,
                    request,
                    OnReply::ReplyAddressChecked { name: name.to_owned(), no_wait },
                );
            }
            None if no_wait => {}
            None => {
                self.send(
                    context.channel,
                    &queue::DeclareOk { queue: name, message_count: 0, consumer_count: 1 },
                );
            }
        }
    }

    pub(super) fn queue_bind(
        &mut self,
        context: MethodContext,
        method: &queue::Bind<'_>,
    ) -> Result<(), Fault> {
        let queue = self.queue_or_last(context.channel, &without_line_ends(method.queue))?;
        let exchange = without_line_ends(method.exchange);
        let key = key_or_queue(method.queue, method.routing_key, &queue);
        let request =
            Request::Bind(binding(&exchange, ExchangeOrQueue::Queue(&queue), key, method.arguments)?);
        self.ask_for(context, request, OnReply::QueueBound { no_wait: method.no_wait });
        Ok(())
    }

    pub(super) fn queue_unbind(
        &mut self,
        context: MethodContext,
        method: &queue::Unbind<'_>,
    ) -> Result<(), Fault> {
        let queue = self.queue_or_last(context.channel, &without_line_ends(method.queue))?;
        let exchange = without_line_ends(method.exchange);
        let key = key_or_queue(method.queue, method.routing_key, &queue);
        let request =
            Request::Unbind(binding(&exchange, ExchangeOrQueue::Queue(&queue), key, method.arguments)?);
        self.ask_for(context, request, OnReply::QueueUnbound);
        Ok(())
    }

    pub(super) fn queue_purge(
        &mut self,
        context: MethodContext,
        method: &queue::Purge<'_>,
    ) -> Result<(), Fault> {
        let name = self.queue_or_last(context.channel, method.queue)?;
        self.ask_for(context, Request::PurgeQueue { name }, OnReply::QueuePurged { no_wait: method.no_wait });
        Ok(())
    }

    pub(super) fn queue_delete(
        &mut self,
        context: MethodContext,
        method: &queue::Delete<'_>,
    ) -> Result<(), Fault> {
        let name = self.queue_or_last(context.channel, &without_line_ends(method.queue))?;
        let request = Request::DeleteQueue {
            name,
            if_unused: method.if_unused,
            if_empty: method.if_empty,
            if_drained: false,
        };
        self.ask_for(context, request, OnReply::QueueDeleted { no_wait: method.no_wait });
        Ok(())
    }

    /// Returns the queue's name. An empty name means the queue that was declared last on the channel. Spec:
    /// queue.bind, rule "queue-known".
    pub(super) fn queue_or_last(&mut self, number: u16, name: &str) -> Result<String, Fault> {
        if !name.is_empty() {
            return Ok(name.to_owned());
        }
        match self.channels.get_mut(number) {
            Some(channel) if !channel.last_queue.is_empty() => Ok(channel.last_queue.to_string()),
            _ => Err(Fault::new(ReplyCode::NotFound, "no previously declared queue")),
        }
    }
}

/// The binding key. If neither queue nor key is given, it is the name of the queue that was declared last.
fn key_or_queue<'a>(given_queue: &str, key: &'a str, queue: &'a str) -> &'a str {
    if given_queue.is_empty() && key.is_empty() { queue } else { key }
}
