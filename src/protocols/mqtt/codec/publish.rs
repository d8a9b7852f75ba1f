//! PUBLISH and its four acknowledgements. They are read in place, so that a message is copied only into its queue.

use super::primitives::{
    Reader, forwardable, has_disallowed, property, put_binary, put_variable, variable_size,
};
use super::{Version, kind};
use crate::Fault;
use fairlead_kernel::Body;

/// The properties of a message that reach its subscribers unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Properties<'a> {
    pub(crate) is_text: Option<bool>,
    pub(crate) content_type: Option<&'a str>,
    pub(crate) response_topic: Option<&'a str>,
    pub(crate) correlation_data: Option<&'a [u8]>,
    pub(crate) user: Vec<(&'a str, &'a str)>,
}

impl<'a> Properties<'a> {
    /// Reads one property. See [`Reader::each_property`].
    pub(crate) fn read(&mut self, id: u8, value: &mut Reader<'a>) -> Result<bool, Fault> {
        match id {
            property::PAYLOAD_FORMAT => self.is_text = Some(value.flag()?),
            property::CONTENT_TYPE => self.content_type = Some(forwardable(value.text()?)?),
            property::RESPONSE_TOPIC => self.response_topic = Some(forwardable(value.text()?)?),
            property::CORRELATION_DATA => self.correlation_data = Some(value.binary()?),
            property::USER => self.user.push((forwardable(value.text()?)?, forwardable(value.text()?)?)),
            _ => return Ok(false),
        }
        if id == property::RESPONSE_TOPIC
            && self.response_topic.is_some_and(|topic| topic.contains(['+', '#']))
        {
            return Err(Fault::protocol("expected a response topic without wildcards"));
        }
        Ok(true)
    }

    /// Writes the properties. Values that MQTT cannot carry are left out.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let fits = |bytes: &[u8]| bytes.len() <= u16::MAX.into();
        let is_valid = |text: &&str| fits(text.as_bytes()) && !has_disallowed(text);
        let response_topic = self.response_topic.filter(|topic| !topic.is_empty());
        out.extend(self.is_text.iter().flat_map(|is_text| [property::PAYLOAD_FORMAT, u8::from(*is_text)]));
        for (id, value) in [
            (property::CONTENT_TYPE, self.content_type.filter(is_valid).map(str::as_bytes)),
            (property::RESPONSE_TOPIC, response_topic.filter(is_valid).map(str::as_bytes)),
            (property::CORRELATION_DATA, self.correlation_data.filter(|data| fits(data))),
        ] {
            if let Some(value) = value {
                out.push(id);
                put_binary(out, value);
            }
        }
        for (name, value) in self.user.iter().filter(|(name, value)| is_valid(name) && is_valid(value)) {
            out.push(property::USER);
            put_binary(out, name.as_bytes());
            put_binary(out, value.as_bytes());
        }
    }
}

/// Clears the Payload Format Indicator in the output of [`Properties::write`] if the payload is not UTF-8. A receiver may
/// check that, and close its connection. MQTT 5, clause 3.3.2.3.2.
#[inline]
pub(crate) fn correct_payload_format(properties: &mut [u8], payload: Body<'_>) {
    if let [property::PAYLOAD_FORMAT, is_text @ 1, ..] = properties {
        *is_text = str::from_utf8(&payload.contiguous()).is_ok().into();
    }
}

/// A PUBLISH of a client. Its topic and properties are not checked yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incoming<'a> {
    pub(crate) qos: u8,
    pub(crate) retain: bool,
    /// This is 0 with QoS 0.
    pub(crate) id: u16,
    pub(crate) topic: &'a [u8],
    pub(crate) properties: &'a [u8],
    pub(crate) payload: &'a [u8],
}

impl<'a> Incoming<'a> {
    #[inline]
    pub(crate) fn read(first: u8, body: &'a [u8], version: Version) -> Result<Incoming<'a>, Fault> {
        let (mut reader, qos) = (Reader(body), first >> 1 & 3);
        if qos == 3 || first & 0b1110 == 0b1000 {
            return Err(Fault::malformed("expected QoS 0 to 2 in PUBLISH, and no DUP with QoS 0"));
        }
        let topic = reader.binary()?;
        let id = if qos == 0 { 0 } else { reader.packet_id()? };
        let properties = reader.properties(version)?.0;
        Ok(Incoming { qos, retain: first & 1 == 1, id, topic, properties, payload: reader.0 })
    }
}

/// The part of a PUBLISH for a client that comes before the payload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outgoing<'a> {
    pub(crate) qos: u8,
    pub(crate) retain: bool,
    pub(crate) is_duplicate: bool,
    pub(crate) id: u16,
    pub(crate) topic: &'a [u8],
    /// `None` before MQTT 5.
    pub(crate) properties: Option<&'a [u8]>,
    pub(crate) payload_size: usize,
}

impl Outgoing<'_> {
    #[inline]
    fn remaining(&self) -> usize {
        let properties = self.properties.map_or(0, |bytes| variable_size(bytes.len()) + bytes.len());
        2 + self.topic.len() + if self.qos == 0 { 0 } else { 2 } + properties + self.payload_size
    }

    /// The size of the whole packet.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        1 + variable_size(self.remaining()) + self.remaining()
    }

    #[inline]
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.push(
            kind::PUBLISH
                | u8::from(self.is_duplicate && self.qos > 0) << 3
                | self.qos << 1
                | u8::from(self.retain),
        );
        put_variable(out, self.remaining());
        put_binary(out, self.topic);
        if self.qos > 0 {
            out.extend_from_slice(&self.id.to_be_bytes());
        }
        if let Some(properties) = self.properties {
            put_variable(out, properties.len());
            out.extend_from_slice(properties);
        }
    }
}

/// Reads PUBACK, PUBREC, PUBREL or PUBCOMP. Returns the packet id and the reason code.
#[inline]
pub(crate) fn read_acknowledgement(body: &[u8], version: Version) -> Result<(u16, u8), Fault> {
    let mut reader = Reader(body);
    let id = reader.packet_id()?;
    let reason = if version == Version::V5 && !reader.0.is_empty() { reader.byte()? } else { 0 };
    if !reader.0.is_empty() {
        let properties = reader.properties(version)?;
        properties.each_property(|id, value| {
            if id == property::REASON_STRING { value.text().map(|_| true) } else { Ok(false) }
        })?;
    }
    reader.finish().map(|()| (id, reason))
}
