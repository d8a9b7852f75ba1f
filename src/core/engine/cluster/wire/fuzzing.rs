//! The entry point of the fuzz target for the frames of a link.

use super::{FromGuest, Reader, Record, ToGuest};
use fairlead_cluster_api::Unreadable;
use fairlead_kernel::{SessionId, Time};

/// Decodes every record and message of a frame, and discards them.
///
/// # Errors
/// The frame is malformed.
pub fn decode_frame(frame: &[u8]) -> Result<(), Unreadable> {
    let mut records = Reader::new(frame);
    while !records.rest.is_empty() {
        let (record, mut messages) = records.record()?;
        match record {
            Record::Publish(_) | Record::Relay(_) | Record::ToGuest(_, ToGuest::Transacted(_)) => {
                messages.publishes(SessionId(1), false, |_| ())?;
            }
            Record::FromGuest(_, FromGuest::Deliveries(run) | FromGuest::DeliveriesForReceipt(run)) => {
                (0..run.count).try_for_each(|_| messages.delivery(&run, Time(1), |_| ()))?;
            }
            Record::FromGuest(_, FromGuest::Returned(_)) => drop(messages.message()?),
            _ => {}
        }
    }
    Ok(())
}
