//! Describes frames and requests in one line each, so that a test can state everything that the adapter does.

use crate::codec::{Encoded, Reader};
use crate::spec::*;
use fairlead_kernel::session::{Outcome, Request, Unsettled};

/// Describes a frame body, and leaves its payload in `body`.
pub(super) fn describe_frame(body: &mut Reader<'_>) -> String {
    if body.rest().is_empty() {
        return "heartbeat".to_owned();
    }
    match body.descriptor().unwrap() {
        descriptor::OPEN => format!("open idle={:?}", body.fields::<Open>().unwrap().idle_time_out),
        descriptor::BEGIN => format!("begin window={}", body.fields::<Begin>().unwrap().incoming_window),
        descriptor::ATTACH => format!("attach {}", body.fields::<Attach>().unwrap().handle),
        descriptor::FLOW => match body.fields().unwrap() {
            Flow { delivery_count: Some(count), link_credit: Some(credit), drain, .. } => {
                format!("flow count={count} credit={credit}{}", flag(drain, " drain"))
            }
            flow => format!("flow in={} out={}", flow.next_incoming_id.unwrap(), flow.next_outgoing_id),
        },
        descriptor::TRANSFER => {
            let Transfer { delivery_id, settled, more, state, .. } = body.fields().unwrap();
            let flags = [flag(settled == Some(true), " settled"), flag(more, " more")].concat();
            format!("transfer {}{flags}{}", delivery_id.unwrap(), describe_state(state))
        }
        descriptor::DISPOSITION => {
            let Disposition { role, first, last, settled, state, .. } = body.fields().unwrap();
            let subject = if role == role::SENDER { "delivery" } else { "publish" };
            let last = last.map(|last| format!("-{last}")).unwrap_or_default();
            format!("{subject} {first}{last}{}{}", describe_state(state), flag(!settled, " unsettled"))
        }
        descriptor::DETACH => format!("detach{}", condition(body.fields::<Detach>().unwrap().error)),
        descriptor::END => format!("end{}", condition(body.fields::<End>().unwrap().error)),
        descriptor::CLOSE => format!("close{}", condition(body.fields::<Close>().unwrap().error)),
        other => panic!("unexpected performative {other:#x}"),
    }
}

fn flag(is_set: bool, name: &str) -> &str {
    if is_set { name } else { "" }
}

fn condition(error: Option<Error<'_>>) -> String {
    error.map(|error| error.condition.replace("amqp:", " ")).unwrap_or_default()
}

fn describe_state(state: Option<Encoded<'_>>) -> String {
    let Some(state) = state else { return String::new() };
    let number = |id: &[u8]| u64::from_be_bytes(id.try_into().unwrap());
    match state.descriptor().unwrap() {
        descriptor::ACCEPTED => " accepted".to_owned(),
        descriptor::RELEASED => " released".to_owned(),
        descriptor::MODIFIED => " modified".to_owned(),
        descriptor::REJECTED => format!(" rejected{}", condition(state.decode::<Rejected>().unwrap().error)),
        descriptor::DECLARED => format!(" declared {}", number(state.decode::<Declared>().unwrap().txn_id)),
        _ => {
            let TransactionalState { txn_id, outcome } = state.decode().unwrap();
            format!(" txn={}{}", number(txn_id), describe_state(outcome))
        }
    }
}

/// Returns `None` for requests that affect neither credit nor messages.
pub(super) fn describe_request(request: &Request) -> Option<String> {
    Some(match request {
        Request::SetCredit { limit, drain, .. } => format!("limit {limit}{}", flag(*drain, " drain")),
        Request::HoldOutput { hold, .. } => format!("hold {hold}"),
        Request::Unsubscribe { .. } => "unsubscribe".to_owned(),
        Request::Settle { outcome, deliveries } => describe_settlement(*outcome, deliveries),
        Request::Modify { deliveries, failed, undeliverable_here, .. } => {
            format!("modify {:?} failed={failed} elsewhere={undeliverable_here}", sequences(deliveries))
        }
        Request::KeepDeliveries { deliveries } => format!("keep {:?}", sequences(deliveries)),
        Request::CloseSession { end, unsettled } => format!("close {end:?} {:?}", sequences(unsettled)),
        Request::Commit { settlements } => {
            settlements.iter().fold("commit".to_owned(), |line, (outcome, deliveries)| {
                format!("{line} {}", describe_settlement(*outcome, deliveries))
            })
        }
        Request::Rollback => "rollback".to_owned(),
        _ => return None,
    })
}

fn describe_settlement(outcome: Outcome, deliveries: &[Unsettled]) -> String {
    match (outcome, sequences(deliveries)) {
        (Outcome::Released { delivered: true }, sequences) => format!("Failed {sequences:?}"),
        (Outcome::Released { delivered: false }, sequences) => format!("Unsent {sequences:?}"),
        (outcome, sequences) => format!("{outcome:?} {sequences:?}"),
    }
}

fn sequences(deliveries: &[Unsettled]) -> Vec<u64> {
    deliveries.iter().map(|it| it.sequence.revoked_entry().unwrap_or(it.sequence).0).collect()
}
