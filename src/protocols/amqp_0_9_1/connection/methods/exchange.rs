//! Class exchange. Spec: AMQP 0-9-1 reference, class exchange.

use super::super::Connection;
use super::super::replies::OnReply;
use super::MethodContext;
use crate::error::Fault;
use crate::spec::{ReplyCode, exchange};
use crate::translate::names::{PREDECLARED_EXCHANGES, RESERVED_PREFIX, without_line_ends};
use crate::translate::{ExchangeOrQueue, binding, exchange_settings};
use fairlead_kernel::session::Request;

impl Connection {
    pub(super) fn exchange_declare(
        &mut self,
        context: MethodContext,
        method: &exchange::Declare<'_>,
    ) -> Result<(), Fault> {
        let name = &*without_line_ends(method.exchange);
        let settings = if method.passive {
            None
        } else {
            let settings = exchange_settings(method, self.virtual_host())?;
            // Spec: exchange.declare, rule "reserved".
            if name.starts_with(RESERVED_PREFIX) && !PREDECLARED_EXCHANGES.contains(&name) {
                return Err(reserved("exchange", name));
            }
            Some(settings)
        };
        let request = Request::DeclareExchange { name: name.to_owned(), settings };
        self.ask_for(context, request, OnReply::ExchangeDeclared { no_wait: method.no_wait });
        Ok(())
    }

    pub(super) fn exchange_delete(&mut self, context: MethodContext, method: &exchange::Delete<'_>) {
        let name = without_line_ends(method.exchange).into_owned();
        let request = Request::DeleteExchange { name, if_unused: method.if_unused };
        self.ask_for(context, request, OnReply::ExchangeDeleted { no_wait: method.no_wait });
    }

    pub(super) fn exchange_bind(
        &mut self,
        context: MethodContext,
        method: &exchange::Bind<'_>,
    ) -> Result<(), Fault> {
        let source = without_line_ends(method.source);
        let destination = without_line_ends(method.destination);
        let to = ExchangeOrQueue::Exchange(&destination);
        let request = Request::Bind(binding(&source, to, method.routing_key, method.arguments)?);
        self.ask_for(context, request, OnReply::ExchangeBound { no_wait: method.no_wait });
        Ok(())
    }

    pub(super) fn exchange_unbind(
        &mut self,
        context: MethodContext,
        method: &exchange::Unbind<'_>,
    ) -> Result<(), Fault> {
        let source = without_line_ends(method.source);
        let destination = without_line_ends(method.destination);
        let to = ExchangeOrQueue::Exchange(&destination);
        let request = Request::Unbind(binding(&source, to, method.routing_key, method.arguments)?);
        self.ask_for(context, request, OnReply::ExchangeUnbound { no_wait: method.no_wait });
        Ok(())
    }
}

/// The error for a name that only the broker may give.
pub(super) fn reserved(resource: &str, name: &str) -> Fault {
    Fault::new(ReplyCode::AccessRefused, format!("{resource} name '{name}' contains reserved prefix 'amq.*'"))
}
