//! CONNECT, SUBSCRIBE, UNSUBSCRIBE and DISCONNECT.

use super::Version;
use super::primitives::{Reader, property};
use super::publish::Properties;
use crate::Fault;
use crate::fault::reason;

#[derive(Debug, Default)]
pub(crate) struct Will<'a> {
    pub(crate) qos: u8,
    pub(crate) retain: bool,
    /// In seconds, like `expiry`.
    pub(crate) delay: u32,
    pub(crate) expiry: Option<u32>,
    pub(crate) properties: Properties<'a>,
    pub(crate) topic: &'a str,
    pub(crate) payload: &'a [u8],
}

#[derive(Debug, Default)]
pub(crate) struct Connect<'a> {
    pub(crate) is_clean: bool,
    /// Whether the protocol level has the bit with which Mosquitto announces a bridge.
    pub(crate) is_bridge: bool,
    pub(crate) keep_alive: u16,
    pub(crate) session_expiry: u32,
    pub(crate) receive_maximum: Option<u16>,
    pub(crate) maximum_packet_size: Option<u32>,
    pub(crate) declines_problem_information: bool,
    pub(crate) authentication_method: Option<&'a str>,
    pub(crate) client_id: &'a str,
    pub(crate) will: Option<Will<'a>>,
    pub(crate) user: Option<&'a str>,
    pub(crate) password: Option<&'a [u8]>,
}

impl<'a> Connect<'a> {
    /// Reads the packet. `version` is set as soon as it is known, because a refusal has to use it.
    pub(crate) fn read(body: &'a [u8], version: &mut Version) -> Result<Connect<'a>, Fault> {
        let mut reader = Reader(body);
        let (name, level) = (reader.binary()?, reader.byte()?);
        *version = match (name, level & 0x7F) {
            (b"MQIsdp", 3) => Version::V3_1,
            (b"MQTT", 4) => Version::V3_1_1,
            (b"MQTT", 5) => Version::V5,
            (b"MQTT" | b"MQIsdp", _) => {
                return Err(Fault::new(
                    reason::UNSUPPORTED_VERSION,
                    "unsupported version, expected MQTT 3.1, 3.1.1 or 5",
                ));
            }
            _ => return Err(Fault::malformed("expected the protocol name MQTT")),
        };
        let (version, flags) = (*version, reader.byte()?);
        let [is_reserved, is_clean, has_will, retain, has_password, has_user] =
            [0, 1, 2, 5, 6, 7].map(|bit| flags >> bit & 1 == 1);
        let qos = flags >> 3 & 3;
        if is_reserved
            || qos == 3
            || (!has_will && (retain || qos > 0))
            || (has_password && !has_user && version != Version::V5)
        {
            return Err(Fault::malformed("CONNECT has an invalid combination of flags"));
        }
        let mut connect = Connect {
            is_clean,
            is_bridge: level & 0x80 != 0,
            keep_alive: reader.short()?,
            ..Connect::default()
        };
        reader.properties(version)?.each_property(|id, value| connect.read_property(id, value))?;
        if connect.receive_maximum == Some(0) || connect.maximum_packet_size == Some(0) {
            return Err(Fault::protocol("expected a Receive Maximum and a Maximum Packet Size above 0"));
        }
        connect.client_id = reader.text()?;
        if has_will {
            let mut will = Will { qos, retain, ..Will::default() };
            reader.properties(version)?.each_property(|id, value| will.read_property(id, value))?;
            (will.topic, will.payload) = (reader.text()?, reader.binary()?);
            connect.will = Some(will);
        }
        connect.user = has_user.then(|| reader.text()).transpose()?;
        connect.password = has_password.then(|| reader.binary()).transpose()?;
        reader.finish().map(|()| connect)
    }

    fn read_property(&mut self, id: u8, value: &mut Reader<'a>) -> Result<bool, Fault> {
        match id {
            property::SESSION_EXPIRY => self.session_expiry = value.long()?,
            property::RECEIVE_MAXIMUM => self.receive_maximum = Some(value.short()?),
            property::MAXIMUM_PACKET_SIZE => self.maximum_packet_size = Some(value.long()?),
            property::REQUEST_PROBLEM_INFORMATION => self.declines_problem_information = !value.flag()?,
            property::AUTHENTICATION_METHOD => self.authentication_method = Some(value.text()?),
            property::AUTHENTICATION_DATA => return value.binary().map(|_| true),
            property::REQUEST_RESPONSE_INFORMATION => return value.flag().map(|_| true),
            property::TOPIC_ALIAS_MAXIMUM => return value.short().map(|_| true),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl<'a> Will<'a> {
    fn read_property(&mut self, id: u8, value: &mut Reader<'a>) -> Result<bool, Fault> {
        match id {
            property::WILL_DELAY => self.delay = value.long()?,
            property::MESSAGE_EXPIRY => self.expiry = Some(value.long()?),
            _ => return self.properties.read(id, value),
        }
        Ok(true)
    }
}

/// The options of a subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) qos: u8,
    pub(crate) no_local: bool,
    pub(crate) retain_as_published: bool,
    /// Retained messages are sent always (0), only to a new subscription (1), or never (2).
    pub(crate) retain_handling: u8,
    /// The subscription identifier, or 0.
    pub(crate) id: u32,
}

/// The packets that are executed after all earlier ones.
#[derive(Debug)]
pub(crate) enum Control {
    Subscribe { id: u16, filters: Vec<(Box<str>, Options)> },
    Unsubscribe { id: u16, filters: Vec<Box<str>> },
    Disconnect { keeps_will: bool, session_expiry: Option<u32> },
}

impl Control {
    pub(crate) fn subscribe(body: &[u8], version: Version) -> Result<Control, Fault> {
        let mut reader = Reader(body);
        let (id, mut identifier, mut filters) = (reader.packet_id()?, None, Vec::new());
        reader.properties(version)?.each_property(|id, value| {
            if id == property::SUBSCRIPTION_ID {
                identifier = Some(value.variable()?);
            }
            Ok(id == property::SUBSCRIPTION_ID)
        })?;
        if identifier == Some(0) {
            return Err(Fault::protocol("expected a subscription identifier above 0"));
        }
        while !reader.0.is_empty() || filters.is_empty() {
            let (filter, bits) = (reader.text()?, reader.byte()?);
            let (qos, retain_handling) = (bits & 3, bits >> 4);
            if qos == 3 || retain_handling > 2 || (version != Version::V5 && bits > 3) {
                return Err(Fault::malformed("SUBSCRIBE has invalid options"));
            }
            let (no_local, retain_as_published) = (bits & 4 != 0, bits & 8 != 0);
            filters.push((
                filter.into(),
                Options { qos, no_local, retain_as_published, retain_handling, id: identifier.unwrap_or(0) },
            ));
        }
        Ok(Control::Subscribe { id, filters })
    }

    pub(crate) fn unsubscribe(body: &[u8], version: Version) -> Result<Control, Fault> {
        let mut reader = Reader(body);
        let (id, mut filters) = (reader.packet_id()?, Vec::new());
        reader.properties(version)?.each_property(|_, _| Ok(false))?;
        while !reader.0.is_empty() || filters.is_empty() {
            filters.push(reader.text()?.into());
        }
        Ok(Control::Unsubscribe { id, filters })
    }

    pub(crate) fn disconnect(body: &[u8], version: Version) -> Result<Control, Fault> {
        let (mut reader, mut session_expiry) = (Reader(body), None);
        let keeps_will = version == Version::V5 && !body.is_empty() && reader.byte()? != reason::SUCCESS;
        if !reader.0.is_empty() {
            reader.properties(version)?.each_property(|id, value| match id {
                property::SESSION_EXPIRY => {
                    value.long().map(|seconds| session_expiry = Some(seconds)).map(|()| true)
                }
                property::REASON_STRING | property::SERVER_REFERENCE => value.text().map(|_| true),
                _ => Ok(false),
            })?;
        }
        reader.finish().map(|()| Control::Disconnect { keeps_will, session_expiry })
    }
}
