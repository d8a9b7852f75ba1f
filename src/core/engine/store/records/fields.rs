//! Bounds-checked decoding of the little-endian numbers, strings and byte strings in records.

/// Reads one field after another. Each method returns `None` where the bytes end too early.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(crate) fn short(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn word(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn long(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn text(&mut self, length: usize) -> Option<&'a str> {
        std::str::from_utf8(self.take(length)?).ok()
    }

    /// A string that probably equals `previous`, which is updated if it does not.
    #[inline]
    pub(crate) fn repeated_text(&mut self, length: usize, previous: &mut &'a str) -> Option<&'a str> {
        let bytes = self.take(length)?;
        if length != previous.len() || (length > 0 && bytes != previous.as_bytes()) {
            *previous = std::str::from_utf8(bytes).ok()?;
        }
        Some(previous)
    }
}

/// A length as 32 bits. Protocols bound lengths far below 4 GiB.
pub(crate) fn word(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
