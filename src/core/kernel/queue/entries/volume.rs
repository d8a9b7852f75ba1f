//! A number of messages, and their bytes.

use std::ops::{Add, AddAssign, SubAssign};

/// Messages and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Volume {
    /// Messages.
    pub messages: u64,
    /// Bytes that the messages count: those of their bodies, or of whole messages if the queue counts so.
    pub bytes: u64,
}

impl Volume {
    #[inline]
    pub(crate) fn add_one(&mut self, size: u32) {
        self.messages += 1;
        self.bytes += u64::from(size);
    }

    #[inline]
    pub(crate) fn remove_one(&mut self, size: u32) {
        self.messages -= 1;
        self.bytes -= u64::from(size);
    }
}

impl Add for Volume {
    type Output = Volume;

    #[inline]
    fn add(self, other: Volume) -> Volume {
        Volume { messages: self.messages + other.messages, bytes: self.bytes + other.bytes }
    }
}

impl AddAssign for Volume {
    #[inline]
    fn add_assign(&mut self, other: Volume) {
        self.messages += other.messages;
        self.bytes += other.bytes;
    }
}

impl SubAssign for Volume {
    #[inline]
    fn sub_assign(&mut self, other: Volume) {
        self.messages -= other.messages;
        self.bytes -= other.bytes;
    }
}
