//! The state of one link: its credit, and the delivery that is arriving.

use super::Error;
use fairlead_amqp_1_0::spec::{Flow, Transfer, role};
use std::borrow::Cow;

/// The client's number of a link. It is used again once both sides have detached the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handle(pub u32);

/// A complete message from the broker.
#[derive(Debug)]
pub struct Delivery<'a> {
    /// The delivery id.
    pub id: u32,
    /// The delivery tag.
    pub tag: Cow<'a, [u8]>,
    /// The encoded sections. They are borrowed if they came in one frame.
    pub message: Cow<'a, [u8]>,
}

#[derive(Debug, Default)]
pub(super) struct Link {
    pub(super) name: String,
    pub(super) role: bool,
    /// The broker's handle, once it has answered the attach.
    pub(super) remote: Option<u32>,
    pub(super) is_detaching: bool,
    pub(super) delivery_count: u32,
    pub(super) credit: u32,
    pub(super) arriving: Option<Delivery<'static>>,
}

impl Link {
    pub(super) fn count_deliveries(&mut self, count: u32) {
        (self.delivery_count, self.credit) =
            (self.delivery_count.wrapping_add(count), self.credit.saturating_sub(count));
    }

    pub(super) fn handle_flow(&mut self, flow: &Flow<'_>) {
        if self.role == role::SENDER {
            let in_flight = self.delivery_count.wrapping_sub(flow.delivery_count.unwrap_or(0));
            self.credit = flow.link_credit.map_or(self.credit, |credit| credit.saturating_sub(in_flight));
        } else if let Some(count) = flow.delivery_count.filter(|_| flow.drain && self.arriving.is_none()) {
            // A sender uses up drained credit by advancing its count.
            self.credit = self.credit.saturating_sub(count.wrapping_sub(self.delivery_count));
            self.delivery_count = count;
        }
    }

    /// Returns the delivery that this frame completes.
    #[inline]
    pub(super) fn handle_transfer<'a>(
        &mut self,
        transfer: &Transfer<'a>,
        payload: &'a [u8],
        max_size: u64,
        truncates: bool,
    ) -> Result<Option<Delivery<'a>>, Error> {
        if self.role == role::SENDER || self.credit == 0 {
            return Err(Error::Unexpected("a transfer without credit"));
        }
        let delivery = match self.arriving.take() {
            Some(delivery) if delivery.message.len() as u64 > max_size => delivery,
            Some(mut delivery) => {
                delivery.message.to_mut().extend_from_slice(payload);
                delivery
            }
            None => Delivery {
                id: transfer.delivery_id.ok_or(Error::Unexpected("a transfer without a delivery id"))?,
                tag: transfer.delivery_tag.unwrap_or_default().into(),
                message: payload.into(),
            },
        };
        if delivery.message.len() as u64 > max_size && !truncates {
            return Err(Error::TooLarge(max_size));
        }
        if transfer.more && !transfer.aborted {
            let Delivery { id, tag, message } = delivery;
            self.arriving =
                Some(Delivery { id, tag: tag.into_owned().into(), message: message.into_owned().into() });
            return Ok(None);
        }
        self.count_deliveries(1);
        Ok((!transfer.aborted).then_some(delivery))
    }
}
