//! The data types of MQTT 5, clause 1.5, and its properties.

use super::Version;
use crate::Fault;

/// The identifiers of properties. MQTT 5, clause 2.2.2.2.
pub(crate) mod property {
    pub(crate) const PAYLOAD_FORMAT: u8 = 0x01;
    pub(crate) const MESSAGE_EXPIRY: u8 = 0x02;
    pub(crate) const CONTENT_TYPE: u8 = 0x03;
    pub(crate) const RESPONSE_TOPIC: u8 = 0x08;
    pub(crate) const CORRELATION_DATA: u8 = 0x09;
    pub(crate) const SUBSCRIPTION_ID: u8 = 0x0B;
    pub(crate) const SESSION_EXPIRY: u8 = 0x11;
    pub(crate) const ASSIGNED_CLIENT_ID: u8 = 0x12;
    pub(crate) const AUTHENTICATION_METHOD: u8 = 0x15;
    pub(crate) const AUTHENTICATION_DATA: u8 = 0x16;
    pub(crate) const REQUEST_PROBLEM_INFORMATION: u8 = 0x17;
    pub(crate) const WILL_DELAY: u8 = 0x18;
    pub(crate) const REQUEST_RESPONSE_INFORMATION: u8 = 0x19;
    pub(crate) const SERVER_REFERENCE: u8 = 0x1C;
    pub(crate) const REASON_STRING: u8 = 0x1F;
    pub(crate) const RECEIVE_MAXIMUM: u8 = 0x21;
    pub(crate) const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
    pub(crate) const TOPIC_ALIAS: u8 = 0x23;
    pub(crate) const USER: u8 = 0x26;
    pub(crate) const MAXIMUM_PACKET_SIZE: u8 = 0x27;
}

/// Reads a variable byte integer. Returns it with its length, if it is complete.
#[inline]
pub(crate) fn variable(bytes: &[u8]) -> Result<Option<(u32, usize)>, Fault> {
    let mut value = 0;
    for (index, byte) in bytes.iter().take(4).enumerate() {
        value |= u32::from(byte & 0x7F) << (7 * index);
        if byte & 0x80 == 0 {
            return Ok(Some((value, index + 1)));
        }
    }
    if bytes.len() < 4 { Ok(None) } else { Err(Fault::malformed("expected a length of at most 4 bytes")) }
}

#[inline]
pub(crate) fn put_variable(out: &mut Vec<u8>, mut value: usize) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[inline]
pub(crate) fn variable_size(value: usize) -> usize {
    (value | 1).ilog2() as usize / 7 + 1
}

/// Writes a string or binary data of at most 65,535 bytes.
#[inline]
pub(crate) fn put_binary(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u16).to_be_bytes());
    out.extend_from_slice(bytes);
}

/// The unread part of a complete packet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        self.0.split_off(..length).ok_or_else(|| Fault::malformed("it ends in the middle of a field"))
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> Result<u8, Fault> {
        Ok(self.take(1)?[0])
    }

    pub(crate) fn flag(&mut self) -> Result<bool, Fault> {
        match self.byte()? {
            value @ (0 | 1) => Ok(value == 1),
            _ => Err(Fault::protocol("expected 0 or 1 as the value of a property")),
        }
    }

    #[inline]
    pub(crate) fn short(&mut self) -> Result<u16, Fault> {
        self.take(2).map(|bytes| u16::from_be_bytes([bytes[0], bytes[1]]))
    }

    pub(crate) fn long(&mut self) -> Result<u32, Fault> {
        Ok(u32::from(self.short()?) << 16 | u32::from(self.short()?))
    }

    #[inline]
    pub(crate) fn variable(&mut self) -> Result<u32, Fault> {
        let (value, size) = variable(self.0)?.unwrap_or((0, 4));
        self.take(size).map(|_| value)
    }

    #[inline]
    pub(crate) fn binary(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.short()?;
        self.take(length.into())
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, Fault> {
        self.binary().and_then(text)
    }

    #[inline]
    pub(crate) fn packet_id(&mut self) -> Result<u16, Fault> {
        Some(self.short()?)
            .filter(|id| *id != 0)
            .ok_or_else(|| Fault::protocol("expected a packet id other than 0"))
    }

    /// Splits off the properties. Before MQTT 5 there are none.
    #[inline]
    pub(crate) fn properties(&mut self, version: Version) -> Result<Reader<'a>, Fault> {
        let length = if version == Version::V5 { self.variable()? } else { 0 };
        self.take(length as usize).map(Reader)
    }

    /// Passes the id of each property to `read`, which reads its value, or returns false if the packet must not have it.
    pub(crate) fn each_property(
        mut self,
        mut read: impl FnMut(u8, &mut Reader<'a>) -> Result<bool, Fault>,
    ) -> Result<(), Fault> {
        let mut seen = 0_u64;
        while !self.0.is_empty() {
            let id = self.byte()?;
            if id == property::USER {
                // The caller may ignore these, but they must be valid.
                let mut pair = self;
                self.text().and_then(|_| self.text())?;
                read(id, &mut pair)?;
            } else if id >= 64 || !read(id, &mut self)? {
                return Err(Fault::malformed(&format!("unexpected property {id}")));
            } else if seen & 1 << id != 0 {
                return Err(Fault::protocol(&format!("property {id} is repeated")));
            }
            seen |= 1 << id;
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<(), Fault> {
        if self.0.is_empty() { Ok(()) } else { Err(Fault::malformed("it has bytes after its last field")) }
    }
}

/// Checks the content of a string.
#[inline]
pub(crate) fn text(bytes: &[u8]) -> Result<&str, Fault> {
    str::from_utf8(bytes)
        .ok()
        .filter(|_| !bytes.contains(&0))
        .ok_or_else(|| Fault::malformed("expected UTF-8 without NUL in a string"))
}

/// Whether a receiver may close its connection at this character: a control character or a non-character. MQTT 5,
/// clause 1.5.4.
#[inline]
pub(crate) fn is_disallowed(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{FDD0}'..='\u{FDEF}')
        || u32::from(character) & 0xFFFE == 0xFFFE
}

#[inline]
pub(crate) fn has_disallowed(text: &str) -> bool {
    !text.bytes().all(|byte| matches!(byte, b' '..=b'~')) && text.contains(is_disallowed)
}

/// Checks a string that subscribers will receive.
#[inline]
pub(crate) fn forwardable(text: &str) -> Result<&str, Fault> {
    if has_disallowed(text) {
        return Err(Fault::malformed(
            "expected no control character or non-character in a topic or property",
        ));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variable_integers_have_the_sizes_of_the_specification() {
        for (value, size) in [
            (0, 1),
            (127, 1),
            (128, 2),
            (16_383, 2),
            (16_384, 3),
            (2_097_151, 3),
            (2_097_152, 4),
            (268_435_455, 4),
        ] {
            let mut bytes = Vec::new();
            put_variable(&mut bytes, value);
            assert_eq!((variable(&bytes), variable_size(value)), (Ok(Some((value as u32, size))), size));
            assert_eq!(variable(&bytes[..size - 1]), Ok(None));
        }
    }
}
