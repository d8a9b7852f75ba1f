//! Translates between delivery states and the engine's outcomes.

use crate::codec::{Composite, Encoded};
use crate::error::Fault;
use crate::message::retry_time;
use crate::spec::{Accepted, Modified, Rejected, Released, TransactionalState, descriptor};
use crate::transactions::TransactionId;
use fairlead_kernel::Time;
use fairlead_kernel::queue::MAX_ANNOTATION_BYTES;
use fairlead_kernel::session::{Outcome, Request, Unsettled};

/// A return that raises the delivery count.
pub(in crate::session) const FAILED: Outcome = Outcome::Released { delivered: true };
/// The return of a message that the client has never seen.
pub(super) const UNSENT: Outcome = Outcome::Released { delivered: false };

/// The state in a client's disposition.
#[derive(Default)]
pub(super) struct State<'a> {
    pub(super) transaction: Option<TransactionId>,
    /// `None` if the state is not terminal.
    pub(super) outcome: Option<Outcome>,
    /// Set if `outcome` does not express everything that the client asks for.
    pub(super) modified: Option<Modified<'a>>,
}

impl<'a> State<'a> {
    #[inline]
    pub(super) fn read(mut encoded: Option<Encoded<'a>>) -> Result<State<'a>, Fault> {
        let mut state = State::default();
        if let Some(outer) = encoded.filter(|it| it.descriptor() == Some(descriptor::TRANSACTIONAL_STATE)) {
            let TransactionalState { txn_id, outcome } = outer.decode()?;
            (state.transaction, encoded) = (Some(TransactionId::read(txn_id)), outcome);
        }
        let Some(encoded) = encoded else { return Ok(state) };
        state.outcome = match encoded.descriptor() {
            Some(descriptor::RECEIVED) => None,
            Some(descriptor::ACCEPTED) => Some(Outcome::Accepted),
            Some(descriptor::REJECTED) => Some(Outcome::Rejected),
            Some(descriptor::RELEASED) => Some(Outcome::Requeued),
            Some(descriptor::MODIFIED) => {
                let modified: Modified = encoded.decode()?;
                let annotations = modified.message_annotations.map_or(0, |map| map.entries().0.bytes.len());
                if annotations > MAX_ANNOTATION_BYTES {
                    return Err(Fault::limit(format_args!(
                        "expected at most {MAX_ANNOTATION_BYTES} bytes of annotations in a modified outcome"
                    )));
                }
                state.modified =
                    (annotations > 0 || modified.undeliverable_here == Some(true)).then_some(modified);
                Some(Outcome::requeued(modified.delivery_failed == Some(true)))
            }
            _ => {
                return Err(Fault::invalid(
                    "expected the state received, accepted, rejected, released or modified",
                ));
            }
        };
        Ok(state)
    }

    /// The time of the next delivery, if the client asks for one.
    #[inline]
    pub(super) fn due(&self, now: Time) -> Result<Option<Time>, Fault> {
        match self.modified.as_ref().and_then(|modified| modified.message_annotations) {
            Some(annotations) => retry_time(annotations, now).map_err(Fault::invalid),
            None => Ok(None),
        }
    }
}

/// The transaction that a delivery state names, even if its outcome is invalid.
pub(in crate::session) fn transaction_of(state: Option<Encoded<'_>>) -> Option<TransactionId> {
    let state = state.filter(|it| it.descriptor() == Some(descriptor::TRANSACTIONAL_STATE))?;
    Some(TransactionId::read(state.decode::<TransactionalState>().ok()?.txn_id))
}

pub(super) fn modification(
    modified: &Modified<'_>,
    due: Option<Time>,
    deliveries: Vec<Unsettled>,
) -> Request {
    let annotations = modified.message_annotations.map(Encoded::entries).unwrap_or_default();
    Request::Modify {
        deliveries,
        due,
        failed: modified.delivery_failed == Some(true),
        undeliverable_here: modified.undeliverable_here == Some(true),
        annotations: annotations
            .filter_map(|(key, value)| Some((key.value().as_text()?.into(), value.0.into())))
            .collect(),
    }
}

pub(super) fn encode(outcome: Outcome) -> Vec<u8> {
    match outcome {
        Outcome::Accepted => Accepted {}.to_bytes(),
        Outcome::Rejected => Rejected::default().to_bytes(),
        FAILED | Outcome::Nacked | Outcome::TimedOut => {
            Modified { delivery_failed: Some(true), ..Modified::default() }.to_bytes()
        }
        UNSENT | Outcome::Returned | Outcome::Requeued => Released {}.to_bytes(),
    }
}
