//! Where a record ends, and whether the peer may send it.

use super::Fault;
use rustls::AlertDescription;

/// Type, version and length. Spec: RFC 8446, clause 5.1.
pub const HEADER: usize = 5;
/// The most plain text in a record.
pub const TEXT_MAX: usize = 16 * 1024;
/// The longest record. Spec: RFC 5246, clause 6.2.3.
pub const RECORD_MAX: usize = HEADER + 18 * 1024;

/// What a peer may still send. Only whole records that fit into it are looked at.
pub struct Allowance {
    left: u64,
    all: u64,
    when: &'static str,
}

impl Allowance {
    /// More than any connection carries.
    pub const UNLIMITED: Allowance = Allowance { left: u64::MAX, all: u64::MAX, when: "in all" };

    pub fn new(bytes: usize, when: &'static str) -> Allowance {
        Allowance { left: bytes as u64, all: bytes as u64, when }
    }

    /// The most bytes that are worth holding: what is left, and a header that shows that there is more.
    pub fn room(&self) -> usize {
        usize::try_from(self.left).unwrap_or(usize::MAX).saturating_add(HEADER)
    }

    /// The length of the first record of `raw`, if it is whole.
    pub fn first_record(&self, raw: &[u8]) -> Result<Option<usize>, Fault> {
        let Some(&[kind, major, _, high, low]) = raw.first_chunk() else { return Ok(None) };
        if !(20..=23).contains(&kind) || major != 3 {
            return Err(Fault::unexpected(
                "the peer does not speak TLS: expected a record of TLS 1.2 or 1.3",
            ));
        }
        let length = HEADER + usize::from(u16::from_be_bytes([high, low]));
        if length as u64 > self.left {
            let text = format!("the peer sends too much {}: expected at most {} bytes", self.when, self.all);
            return Err(Fault::new(AlertDescription::AccessDenied, text));
        }
        if length == HEADER {
            // rustls would pass over any number of them as early data, and look at all of them for each one.
            return Err(Fault::unexpected("a TLS record is empty: expected at least one byte"));
        }
        if length > RECORD_MAX {
            return Err(Fault::too_long());
        }
        Ok((length <= raw.len()).then_some(length))
    }

    /// Counts a record that [`Allowance::first_record`] has found.
    pub fn take(&mut self, length: usize) {
        self.left -= length as u64;
    }
}
