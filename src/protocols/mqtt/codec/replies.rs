//! Writes the server's packets other than PUBLISH, in the client's version and within its limits.

use super::primitives::{is_disallowed, property, put_binary, put_variable, variable_size};
use super::{Version, kind};
use crate::Fault;
use crate::fault::reason;
use fairlead_kernel::output::Output;

/// The largest packet that the protocol allows.
const MAX_PACKET_SIZE: usize = 5 + 268_435_455;

/// What the broker announces in the CONNACK of MQTT 5.
#[derive(Debug)]
pub(crate) struct Accepted<'a> {
    pub(crate) is_present: bool,
    /// The interval, if it differs from the requested one.
    pub(crate) session_expiry: Option<u32>,
    pub(crate) assigned_id: Option<&'a str>,
    pub(crate) receive_maximum: u16,
    pub(crate) topic_aliases: u16,
    pub(crate) packet_size: u32,
}

/// The packets that wait for the socket.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    pub(crate) output: Output,
    pub(crate) version: Version,
    pub(crate) maximum_packet_size: Option<u32>,
    pub(crate) declines_problem_information: bool,
    /// The causes of refusals that have left the connection open, for the log.
    pub(crate) refusals: Vec<String>,
}

impl Replies {
    #[inline]
    pub(crate) fn max_size(&self) -> usize {
        self.maximum_packet_size.map_or(MAX_PACKET_SIZE, |size| MAX_PACKET_SIZE.min(size as usize))
    }

    /// Writes a packet. In MQTT 5, it has `properties` between its two other parts.
    fn packet(&mut self, first: u8, before: &[u8], properties: &[u8], after: &[u8]) {
        let has_properties = self.version == Version::V5;
        let middle = if has_properties { variable_size(properties.len()) + properties.len() } else { 0 };
        self.output.inline(|out| {
            out.push(first);
            put_variable(out, before.len() + middle + after.len());
            out.extend_from_slice(before);
            if has_properties {
                put_variable(out, properties.len());
                out.extend_from_slice(properties);
            }
            out.extend_from_slice(after);
        });
    }

    /// The Reason String property, unless it would make a packet with `other` further bytes too large.
    fn explanation(&self, fault: &Fault, other: usize) -> Vec<u8> {
        let (mut bytes, text) = (vec![property::REASON_STRING], fault.text.replace(is_disallowed, " "));
        put_binary(&mut bytes, &text.as_bytes()[..text.floor_char_boundary(1024)]);
        // The fixed header and the length of the properties take at most 7 bytes.
        if 7 + other + bytes.len() <= self.max_size() { bytes } else { Vec::new() }
    }

    /// Logs the cause of a refusal, and returns the properties of the packet that reports it.
    fn report(&mut self, fault: Option<&Fault>, other: usize) -> Vec<u8> {
        self.refusals.extend(fault.map(|fault| fault.text.to_string()));
        fault
            .filter(|_| !self.declines_problem_information)
            .map(|fault| self.explanation(fault, other))
            .unwrap_or_default()
    }

    pub(crate) fn accept(&mut self, accepted: &Accepted<'_>) {
        let mut properties = Vec::new();
        for (id, value) in [
            (property::RECEIVE_MAXIMUM, accepted.receive_maximum),
            (property::TOPIC_ALIAS_MAXIMUM, accepted.topic_aliases),
        ] {
            properties.push(id);
            properties.extend(value.to_be_bytes());
        }
        for (id, value) in [
            (property::MAXIMUM_PACKET_SIZE, Some(accepted.packet_size)),
            (property::SESSION_EXPIRY, accepted.session_expiry),
        ] {
            properties
                .extend(value.into_iter().flat_map(|value| [id].into_iter().chain(value.to_be_bytes())));
        }
        if let Some(id) = accepted.assigned_id {
            properties.push(property::ASSIGNED_CLIENT_ID);
            put_binary(&mut properties, id.as_bytes());
        }
        let is_present = accepted.is_present && self.version != Version::V3_1;
        self.packet(kind::CONNACK, &[is_present.into(), reason::SUCCESS], &properties, &[]);
    }

    /// Writes the CONNACK of a refusal. MQTT 3 has none for an invalid packet.
    pub(crate) fn refuse(&mut self, fault: &Fault) {
        let code = match (self.version, fault.reason) {
            (
                Version::V5,
                reason::TAKEN_OVER
                | reason::SHUTTING_DOWN
                | reason::KEEP_ALIVE_TIMEOUT
                | reason::ADMINISTRATIVE_ACTION,
            ) => reason::SERVER_UNAVAILABLE,
            (Version::V5, code) => code,
            (
                _,
                reason::MALFORMED_PACKET
                | reason::PROTOCOL_ERROR
                | reason::INVALID_TOPIC
                | reason::PACKET_TOO_LARGE
                | reason::KEEP_ALIVE_TIMEOUT,
            ) => return,
            (_, reason::UNSUPPORTED_VERSION) => 1,
            (_, reason::INVALID_CLIENT_ID) => 2,
            (_, reason::BAD_LOGIN) => 4,
            (_, reason::NOT_AUTHORIZED) => 5,
            _ => 3,
        };
        self.packet(kind::CONNACK, &[0, code], &self.explanation(fault, 2), &[]);
    }

    pub(crate) fn disconnect(&mut self, fault: &Fault) {
        if self.version == Version::V5 {
            let code =
                if fault.reason == reason::SERVER_UNAVAILABLE { reason::SERVER_BUSY } else { fault.reason };
            self.packet(kind::DISCONNECT, &[code], &self.explanation(fault, 1), &[]);
        }
    }

    /// Writes PUBACK, PUBREC, PUBREL or PUBCOMP with a reason code that needs no explanation.
    #[inline]
    pub(crate) fn acknowledge(&mut self, first: u8, id: u16, code: u8) {
        let [high, low] = id.to_be_bytes();
        let has_code = code != reason::SUCCESS && self.version == Version::V5;
        self.output.inline(|out| {
            if has_code {
                out.extend_from_slice(&[first, 3, high, low, code])
            } else {
                out.extend_from_slice(&[first, 2, high, low])
            }
        });
    }

    /// Writes the PUBACK or PUBREC of MQTT 5 for a refused message.
    pub(crate) fn refuse_publish(&mut self, first: u8, id: u16, fault: &Fault) {
        let code = match fault.reason {
            code @ (reason::NOT_AUTHORIZED
            | reason::INVALID_TOPIC
            | reason::QUOTA_EXCEEDED
            | reason::IMPLEMENTATION_SPECIFIC) => code,
            _ => reason::UNSPECIFIED_ERROR,
        };
        let ([high, low], properties) = (id.to_be_bytes(), self.report(Some(fault), 3));
        self.packet(first, &[high, low, code], &properties, &[]);
    }

    /// Writes SUBACK or UNSUBACK.
    pub(crate) fn answer_filters(&mut self, first: u8, id: u16, results: &FilterResults) {
        let code_of = |code: &u8| match (self.version, *code) {
            (_, code @ ..reason::UNSPECIFIED_ERROR)
            | (
                Version::V5,
                code @ (reason::NOT_AUTHORIZED | reason::INVALID_FILTER | reason::QUOTA_EXCEEDED),
            ) => code,
            _ => reason::UNSPECIFIED_ERROR,
        };
        let codes: Vec<u8> = results
            .codes
            .iter()
            .filter(|_| first == kind::SUBACK || self.version == Version::V5)
            .map(code_of)
            .collect();
        let properties = self.report(results.first_fault.as_ref(), 2 + codes.len());
        self.packet(first, &id.to_be_bytes(), &properties, &codes);
    }

    pub(crate) fn pong(&mut self) {
        self.output.inline(|out| out.extend_from_slice(&[kind::PINGRESP, 0]));
    }
}

/// The result for each filter of a packet.
#[derive(Debug, Default)]
pub(crate) struct FilterResults {
    codes: Vec<u8>,
    first_fault: Option<Fault>,
}

impl FilterResults {
    pub(crate) fn push(&mut self, result: Result<u8, Fault>) {
        self.codes.push(result.as_ref().map_or_else(|fault| fault.reason, |code| *code));
        self.first_fault = self.first_fault.take().or(result.err());
    }
}
