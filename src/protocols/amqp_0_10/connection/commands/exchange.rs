//! Exchanges and bindings: declare, delete, query, bind, unbind, bound.

use super::message::has_jms_selector;
use super::{CommandContext, CommandResult, Connection, FailoverStep, Progress, queue_name};
use crate::connection::replies::OnReply;
use crate::error::of_refusal;
use crate::session::scoped;
use crate::spec::exchange::{Bind, Bound, Declare, Delete, Query, Unbind};
use crate::translate::declared::{
    binding, check_new_exchange, exchange_kind, exchange_name, exchange_settings,
};
use crate::translate::to_map;
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::session::Request;

impl Connection {
    pub(super) fn exchange_declare(
        &mut self,
        context: CommandContext,
        command: &Declare<'_>,
    ) -> CommandResult {
        if self.is_failover_exchange(command.exchange) {
            return Self::failover_declare(command);
        }
        let name = command.exchange.unwrap_or_default().to_owned();
        // As with qpidd, the default exchange can be declared like any existing one, because JMS declares the
        // exchange of each destination.
        if command.passive || name.is_empty() {
            let kind = command.type_.filter(|kind| !kind.is_empty()).map(exchange_kind).transpose()?;
            let on_reply = OnReply::ExchangeThere { name: name.clone(), kind };
            return self.ask_for(context, Request::DescribeExchange { name }, on_reply);
        }
        let settings = exchange_settings(command)?;
        check_new_exchange(&name)?;
        let request = Request::EnsureExchange { name, settings };
        self.ask_for(context, request, OnReply::Completed)
    }

    pub(super) fn exchange_delete(&mut self, context: CommandContext, command: &Delete<'_>) -> CommandResult {
        let name = exchange_name(command.exchange)?.to_owned();
        if self.is_failover_exchange(command.exchange) {
            return Err(of_refusal(&Refusal::SystemExchange(name)));
        }
        let asked = Request::IsAlternate { name: name.clone() };
        let request = Request::DeleteExchange { name, if_unused: command.if_unused };
        let on_reply = OnReply::DeleteUnless { request: Box::new(request) };
        self.ask_for(context, asked, on_reply)
    }

    pub(super) fn exchange_query(&mut self, context: CommandContext, command: &Query<'_>) -> CommandResult {
        if self.is_failover_exchange(command.name) {
            return Ok(self.failover_query(context));
        }
        let name = command.name.unwrap_or_default().to_owned();
        let request = Request::DescribeExchange { name };
        self.ask_for(context, request, OnReply::ExchangeDescribed)
    }

    pub(super) fn exchange_bind(&mut self, context: CommandContext, command: &Bind<'_>) -> CommandResult {
        let queue = queue_name(command.queue)?;
        if self.is_failover_exchange(command.exchange) {
            return self.failover_bind(context, queue);
        }
        let exchange = exchange_name(command.exchange)?.to_owned();
        let binding = binding(command)?;
        // qpidd propagates the bindings of a dynamic route by exchange.bind with an operation as an argument.
        let operation = binding.arguments.iter().find(|(name, _)| name == "qpid.fed.op");
        match operation.filter(|_| self.config.is_qpid_peer).and_then(|(_, value)| value.as_bytes()) {
            None | Some(b"" | b"B") => {}
            Some(b"U") => {
                let Bind { queue, exchange, binding_key, .. } = *command;
                return self.exchange_unbind(context, &Unbind { queue, exchange, binding_key });
            }
            // The other operations ask a peer to propagate its own bindings, which bridges do by themselves.
            Some(_) => return Ok(Progress::Complete),
        }
        if let (Some(_), Some(session)) = (scoped(&binding), self.sessions.get(&context.channel)) {
            session.scoped.check_room()?;
        }
        if has_jms_selector(&binding.arguments)
            && let Some(session) = self.sessions.get_mut(&context.channel)
        {
            session.bound_with_selector = Some(queue.into());
        }
        let on_reply = OnReply::BoundTo { binding: Box::new(binding) };
        // Whether x-match is required depends on the type of the exchange.
        self.request_for_existing_queue(
            context,
            queue,
            Request::DescribeExchange { name: exchange },
            on_reply,
        )
    }

    pub(super) fn exchange_unbind(&mut self, context: CommandContext, command: &Unbind<'_>) -> CommandResult {
        let queue = queue_name(command.queue)?.to_owned();
        if self.is_failover_exchange(command.exchange) {
            return Ok(self.failover_unbind(context, &queue));
        }
        let source = exchange_name(command.exchange)?.to_owned();
        let key = command.binding_key.unwrap_or_default().to_owned();
        if let Some(session) = self.sessions.get_mut(&context.channel) {
            session.scoped.remove(&(source.clone(), queue.clone(), key.clone()));
        }
        let request = Request::UnbindKey { source, queue: queue.clone(), key };
        self.request_for_existing_queue(context, &queue, request, OnReply::Completed)
    }

    pub(super) fn exchange_bound(&mut self, context: CommandContext, command: &Bound<'_>) -> CommandResult {
        let arguments = command.arguments.map(to_map).transpose()?.filter(|map| !map.is_empty());
        let queue = command.queue.filter(|name| !name.is_empty()).map(str::to_owned);
        let on_reply = if self.is_failover_exchange(command.exchange) {
            OnReply::Failover(FailoverStep::BindingFound { queue: queue.clone() })
        } else {
            OnReply::BindingFound
        };
        let request = Request::FindBinding {
            exchange: command.exchange.unwrap_or_default().to_owned(),
            queue,
            key: command.binding_key.filter(|key| !key.is_empty()).map(str::to_owned),
            arguments,
        };
        self.ask_for(context, request, on_reply)
    }
}
