//! Messages for the broker itself: those to the transaction coordinator and to the management node.

use super::Transfers;
use crate::codec::{Composite, Reader};
use crate::context::{Context, session_of};
use crate::error::Fault;
use crate::management::{self, Call, Step};
use crate::procedure::Procedure;
use crate::session::Action;
use crate::spec::{self, Declare, Declared, amqp_error, descriptor};
use crate::transactions::{Discharge, TransactionId};
use std::sync::Arc;

/// The largest such message, in bytes. The management node answers those above its own limit with an error.
pub(super) const MAX_SIZE: u64 = 2 * management::MAX_REQUEST_BYTES as u64;

/// Declares a transaction and returns the encoded outcome, or starts to discharge one.
pub(super) fn coordinate(
    message: &[u8],
    request: Transfers,
    cx: &mut Context,
) -> Result<Option<Vec<u8>>, Fault> {
    let mut sections = Reader::new(message);
    while sections.descriptor()? != descriptor::AMQP_VALUE {
        sections.skip()?;
    }
    match sections.descriptor()? {
        descriptor::DECLARE if request.is_settled => {
            Err(Fault::new(amqp_error::ILLEGAL_STATE, "expected an unsettled declare"))
        }
        descriptor::DECLARE => {
            if sections.fields::<Declare>()?.global_id.is_some() {
                return Err(Fault::new(
                    amqp_error::NOT_IMPLEMENTED,
                    "distributed transactions are not supported over AMQP 1.0",
                ));
            }
            let id = cx.transactions.declare(request.link, cx.config.channel_max() + 1, &mut cx.requests)?;
            Ok(Some(Declared { txn_id: &id.0 }.to_bytes()))
        }
        descriptor::DISCHARGE => {
            let spec::Discharge { txn_id, fail } = sections.fields()?;
            let discharge = Discharge {
                id: TransactionId::read(txn_id),
                commits: fail != Some(true),
                request: Some(request),
            };
            let procedure = discharge.check(session_of(request.channel), cx)?;
            cx.schedule(request.channel, Action::Run(procedure));
            Ok(None)
        }
        _ => Err(Fault::new(amqp_error::DECODE_ERROR, "expected declare or discharge")),
    }
}

/// Starts a request to the management node.
pub(super) fn manage(message: &[u8], request: Transfers, cx: &mut Context) {
    let (config, vhost, connection) =
        (Arc::clone(&cx.config), Arc::clone(&cx.client.vhost), cx.peer.connection);
    let (message, name) = (message.to_vec(), format!("amq.gen-{}", (cx.peer.next_token)()));
    let procedure = Procedure::new(session_of(request.channel), |engine| async move {
        let context =
            management::Context { vhost: &vhost, node: &config.node, connection, generated_name: &name };
        let mut step = Call::start(&message, &context);
        loop {
            step = match step {
                Step::Request(call, request) => call.resume(engine.ask(request).await, &context),
                Step::Respond(response) => return Action::Respond(request, response),
            };
        }
    });
    cx.schedule(request.channel, Action::Run(procedure));
}
