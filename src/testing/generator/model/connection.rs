//! A connection and its consumers.

use crate::os;
use crate::plan::{Profile, Settling, Start};
use std::ops::Range;

#[derive(Debug)]
pub struct Connection {
    pub profile: Profile,
    /// Since when it has ended, or may have ended without its client knowing.
    pub doubted_at: Option<u64>,
    pub has_opened: bool,
    pub has_ended: bool,
    /// Whether its client has begun to end it as the protocol says.
    pub is_closing: bool,
    /// Whether its end does not count as a failure of its deliveries.
    pub is_spared: bool,
    pub has_published: bool,
    pub is_blocked: bool,
    pub leaked_channels: u64,
    /// The number of its subscriptions whose messages it ignores, if it is a listener.
    pub subscriptions: Option<u64>,
    pub consumers: Vec<Consumer>,
    /// The messages that it has published in its open transaction.
    pub uncommitted: Vec<usize>,
    /// The message that is its will.
    pub will: Option<usize>,
}

#[derive(Debug)]
pub struct Consumer {
    pub queue: usize,
    pub settling: Settling,
    pub asked_at: u64,
    /// From when the broker has accepted it, until its client or the broker has cancelled it.
    pub active: Range<u64>,
    /// With 0, it has no limit.
    pub prefetch: u16,
    pub is_selective: bool,
    /// Whether the broker must refuse it.
    pub is_forbidden: bool,
    pub reader: Option<Reader>,
}

/// A consumer of a stream whose client knows offsets.
#[derive(Clone, Copy, Debug)]
pub struct Reader {
    pub start: Start,
    pub next: Option<u64>,
    pub count: u64,
    /// Whether a delivery that it has not settled holds the stored offset back.
    pub is_held: bool,
}

impl Consumer {
    pub fn new(queue: usize, settling: Settling, reader: Option<Reader>) -> Consumer {
        Consumer {
            queue,
            settling,
            asked_at: os::now(),
            active: 0..0,
            prefetch: 1,
            is_selective: false,
            is_forbidden: false,
            reader,
        }
    }

    pub fn is_active(&self) -> bool {
        self.active.end == u64::MAX
    }

    pub fn cancel(&mut self) {
        self.active.end = self.active.end.min(os::now());
    }

    /// Whether it takes any message, and settles it at once.
    pub fn keeps_up(&self) -> bool {
        use Settling::*;
        !self.is_selective && matches!(self.settling, Acknowledge | Automatic | RequeueOnce | Fail | Reject)
    }
}

impl Connection {
    pub(super) fn new(profile: Profile, is_doubtful: bool) -> Connection {
        Connection {
            profile,
            doubted_at: is_doubtful.then(os::now),
            has_opened: false,
            has_ended: false,
            is_closing: false,
            is_spared: false,
            has_published: false,
            is_blocked: false,
            leaked_channels: 0,
            subscriptions: None,
            // A stored session delivers without being asked.
            consumers: profile
                .session
                .iter()
                .map(|it| Consumer::new(*it, Settling::Acknowledge, None))
                .collect(),
            uncommitted: Vec::new(),
            will: None,
        }
    }

    pub fn is_doubtful(&self) -> bool {
        self.doubted_at.is_some()
    }

    pub fn doubt(&mut self) {
        if !self.has_ended {
            self.doubted_at.get_or_insert_with(os::now);
        }
    }

    /// Notes that the broker or its node ends it, unless an error of the client may have done that already.
    pub fn spare(&mut self) {
        self.is_spared |= !self.is_doubtful() && !self.has_published;
    }
}
