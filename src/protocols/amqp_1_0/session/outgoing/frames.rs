//! Writes transfer frames.

use crate::bridging::tag_of;
use crate::codec::{Encoded, code, frame};
use crate::context::{Context, Frames};
use crate::message::encode_delivery;
use crate::spec::{Transfer, descriptor};
use bytes::Bytes;
use fairlead_kernel::Body;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Delivery, Unsettled};
use std::collections::VecDeque;

/// An upper bound on the bytes of a transfer frame before its payload.
const MAX_OVERHEAD: usize = 96;

/// The fields of a delivery's transfer frames. The delivery tag is the delivery id, or else the origin id.
#[derive(Clone, Copy)]
pub(super) struct Envelope {
    pub(super) channel: u16,
    pub(super) handle: u32,
    pub(super) id: u32,
    pub(super) settled: bool,
}

impl Envelope {
    fn transfer(self, tag: &[u8]) -> Transfer<'_> {
        let (delivery_id, delivery_tag, settled) = (Some(self.id), Some(tag), Some(self.settled));
        Transfer {
            handle: self.handle,
            delivery_id,
            delivery_tag,
            message_format: Some(0),
            settled,
            ..Transfer::default()
        }
    }

    /// Writes a message as one frame with a fixed layout. Writes nothing and returns false if that would have more
    /// than `max_size` bytes.
    #[inline]
    pub(super) fn write_whole(
        self,
        delivery: &Delivery<'_>,
        max_size: usize,
        output: &mut Output,
        cx: &Context,
    ) -> bool {
        let ([c0, c1], [h0, h1, h2, h3], [i0, i1, i2, i3]) =
            (self.channel.to_be_bytes(), self.handle.to_be_bytes(), self.id.to_be_bytes());
        #[rustfmt::skip]
        let header = [
            0, 0, 0, 0, 2, frame::AMQP, c0, c1,
            code::DESCRIBED, code::SMALL_ULONG, descriptor::TRANSFER as u8, code::LIST_8, 19, 5,
            code::UINT, h0, h1, h2, h3,
            code::UINT, i0, i1, i2, i3,
            code::BINARY_8, 4, i0, i1, i2, i3,
            code::UINT_0,
            if self.settled { code::TRUE } else { code::FALSE },
        ];
        let mut rest = None;
        output.inline(|bytes| {
            let start = bytes.len();
            match delivery.message.origin_id() {
                None => bytes.extend_from_slice(&header),
                Some(id) => frame::write(bytes, frame::AMQP, self.channel, &self.transfer(&tag_of(id))),
            }
            let (body, footer) = encode_delivery(delivery, &cx.config.readers, cx.timers.now(), bytes);
            let more = body.len() + footer.len();
            if bytes.len() - start + more > max_size {
                return bytes.truncate(start);
            }
            frame::set_size(&mut bytes[start..], more);
            rest = Some((body, footer));
        });
        let Some((body, footer)) = rest else { return false };
        match body {
            Body::Slice(slice) => output.inline(|bytes| bytes.extend_from_slice(slice)),
            Body::Segments(segments) => segments.iter().for_each(|segment| output.share(segment)),
        }
        if !footer.is_empty() {
            output.inline(|bytes| bytes.extend_from_slice(footer));
        }
        true
    }
}

/// An encoded message that is sent frame by frame, as credit and the session window allow.
pub(super) struct Pending {
    parts: VecDeque<Bytes>,
    origin_tag: Option<[u8; 32]>,
    /// The number of bytes in `parts`.
    pub(super) size: usize,
    /// The delivery, if it needs a settlement and is not yet among the session's unsettled ones.
    pub(super) delivery: Option<Unsettled>,
    /// The bytes that count as [`Context::incomplete_bytes`].
    pub(super) charged: u64,
    /// The envelope and the encoded delivery state, once the first frame is sent.
    pub(super) started: Option<(Envelope, Option<Vec<u8>>)>,
}

impl Pending {
    pub(super) fn new(parts: VecDeque<Bytes>) -> Pending {
        Pending {
            size: parts.iter().map(Bytes::len).sum(),
            parts,
            delivery: None,
            origin_tag: None,
            charged: 0,
            started: None,
        }
    }

    pub(super) fn of_delivery(delivery: &Delivery<'_>, cx: &Context) -> Pending {
        let mut prefix = Vec::new();
        let (body, footer) = encode_delivery(delivery, &cx.config.readers, cx.timers.now(), &mut prefix);
        let mut parts = VecDeque::new();
        match body {
            Body::Slice(slice) => prefix.extend_from_slice(slice),
            Body::Segments(segments) => parts.extend(segments.iter().cloned()),
        }
        parts.push_front(prefix.into());
        parts.push_back(Bytes::copy_from_slice(footer));
        Pending {
            delivery: to_settle(delivery),
            origin_tag: delivery.message.origin_id().map(tag_of),
            ..Pending::new(parts)
        }
    }

    /// Writes the next frame of a message that is started.
    pub(super) fn write_frame(&mut self, frames: &mut Frames) {
        let Some((envelope, state)) = &self.started else { return };
        let mut length = self.size.min(frames.max_size - MAX_OVERHEAD);
        self.size -= length;
        let id = envelope.id.to_be_bytes();
        let transfer = Transfer {
            more: self.size > 0,
            state: state.as_deref().map(Encoded),
            ..envelope.transfer(self.origin_tag.as_ref().map_or(&id[..], |tag| &tag[..]))
        };
        frames.output.inline(|bytes| {
            let start = bytes.len();
            frame::write(bytes, frame::AMQP, envelope.channel, &transfer);
            frame::set_size(&mut bytes[start..], length);
        });
        while length > 0
            && let Some(part) = self.parts.front_mut()
        {
            let taken = part.split_to(length.min(part.len()));
            length -= taken.len();
            frames.output.share(&taken);
            self.parts.pop_front_if(|part| part.is_empty());
        }
    }
}

/// What identifies a delivery in its settlement, if it needs one.
#[inline]
pub(super) fn to_settle(delivery: &Delivery<'_>) -> Option<Unsettled> {
    let Delivery { queue, sequence, consumer, .. } = *delivery;
    delivery.acknowledge.then_some(Unsettled { queue, sequence, consumer })
}
