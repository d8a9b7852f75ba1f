//! The records of a connection after its handshake: data, alerts and key updates.
//!
//! rustls derives all keys and ring encrypts. The records are put together here, because rustls would copy each
//! byte three more times: see docs/decisions/0017-tls-records.md.

mod cipher;
pub mod framing;
#[cfg(test)]
mod tests;

use cipher::Cipher;
use framing::TEXT_MAX;
use rustls::client::ClientConnectionData;
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{AlertDescription, ContentType, Error, ExtractedSecrets, ProtocolVersion};
use std::io::{self, IoSlice};

/// How many more records without data than with it may come. Key updates cost far more than their bytes.
const WITHOUT_DATA_MAX: u8 = 64;
/// The longest session ticket that a client passes over, in bytes.
const TICKET_MAX: usize = 64 * 1024;
/// Bytes are copied in pieces of this size. For longer ones the C library takes `rep movsb`, which some processors
/// of AMD run slowly at the odd addresses that records have.
const PIECE: usize = 2048;
/// Levels of alerts, and types of handshake messages. Spec: RFC 8446, clauses 6 and 4.
const WARNING: u8 = 1;
const FATAL: u8 = 2;
const NEW_SESSION_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;

/// Why a connection cannot go on.
#[derive(Clone, Debug)]
pub struct Fault {
    /// What the peer is told. `None` if the peer has told us.
    alert: Option<AlertDescription>,
    text: String,
}

impl Fault {
    fn new(alert: AlertDescription, text: impl ToString) -> Fault {
        Fault { alert: Some(alert), text: text.to_string() }
    }

    fn unexpected(text: impl ToString) -> Fault {
        Fault::new(AlertDescription::UnexpectedMessage, text)
    }

    fn internal(text: impl ToString) -> Fault {
        Fault::new(AlertDescription::InternalError, text)
    }

    fn too_long() -> Fault {
        Fault::new(
            AlertDescription::RecordOverflow,
            "a TLS record is too long: expected at most 16 KiB of text",
        )
    }
}

impl From<Fault> for io::Error {
    fn from(fault: Fault) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, fault.text)
    }
}

/// The part of rustls that derives later keys.
pub enum KeySchedule {
    Client(KernelConnection<ClientConnectionData>),
    Server(KernelConnection<ServerConnectionData>),
}

/// Both directions of a connection. After a fault, only [`Records::fail`] may be called.
pub struct Records {
    schedule: KeySchedule,
    incoming: Cipher,
    outgoing: Cipher,
    /// The beginning of a handshake message.
    unfinished: Vec<u8>,
    without_data: u8,
    /// Whether the peer has asked for a new key. One answer serves any number of requests.
    update_requested: bool,
    /// Whether the last record was sent.
    has_ended: bool,
}

impl Records {
    pub fn new(secrets: ExtractedSecrets, schedule: KeySchedule) -> Result<Records, Fault> {
        let version = match &schedule {
            KeySchedule::Client(schedule) => schedule.protocol_version(),
            KeySchedule::Server(schedule) => schedule.protocol_version(),
        };
        let is_tls13 = version == ProtocolVersion::TLSv1_3;
        Ok(Records {
            schedule,
            incoming: Cipher::new(secrets.rx, is_tls13)?,
            outgoing: Cipher::new(secrets.tx, is_tls13)?,
            unfinished: Vec::new(),
            without_data: 0,
            update_requested: false,
            has_ended: false,
        })
    }

    /// Decrypts the record `buffer[start..]`. Returns how many bytes of data are now at the front of `buffer`,
    /// or `None` if the peer has ended its stream.
    pub fn open(&mut self, buffer: &mut [u8], start: usize) -> Result<Option<usize>, Fault> {
        match self.incoming.open(buffer, start)? {
            (ContentType::Handshake, text @ [_, ..]) => self.take_handshake(text)?,
            _ if !self.unfinished.is_empty() => {
                return Err(Fault::unexpected("a TLS handshake message is interrupted: expected its rest"));
            }
            (ContentType::ApplicationData, []) => {}
            (ContentType::ApplicationData, text) => {
                self.without_data = self.without_data.saturating_sub(1);
                return Ok(Some(text.len()));
            }
            (ContentType::Alert, &[level @ (WARNING | FATAL), alert]) => {
                match AlertDescription::from(alert) {
                    AlertDescription::CloseNotify => return Ok(None),
                    // Java sends this one before close_notify.
                    AlertDescription::UserCanceled if level == WARNING => {}
                    _ if level == WARNING && !self.incoming.is_tls13 => {}
                    alert => {
                        return Err(Fault { alert: None, text: Error::AlertReceived(alert).to_string() });
                    }
                }
            }
            _ => {
                return Err(Fault::unexpected(
                    "a TLS record is malformed: expected data, an alert or a key update",
                ));
            }
        }
        self.without_data += 1;
        if self.without_data > WITHOUT_DATA_MAX {
            let text = format!(
                "too many TLS records without data: expected at most {WITHOUT_DATA_MAX} more than with it"
            );
            return Err(Fault::unexpected(text));
        }
        Ok(Some(0))
    }

    /// Takes handshake messages, or a part of one. Spec: RFC 8446, clause 4.6.
    fn take_handshake(&mut self, text: &[u8]) -> Result<(), Fault> {
        if !self.incoming.is_tls13 {
            return Err(Fault::new(
                AlertDescription::NoRenegotiation,
                "the peer renegotiates TLS: expected data",
            ));
        }
        let is_client = matches!(self.schedule, KeySchedule::Client(_));
        let messages = [&self.unfinished, text].concat();
        let mut rest = &messages[..];
        while let Some((&[kind, high, middle, low], body)) = rest.split_first_chunk() {
            match (kind, u32::from_be_bytes([0, high, middle, low]) as usize, body) {
                // Our clients resume no session.
                (NEW_SESSION_TICKET, length @ ..=TICKET_MAX, _) if is_client => {
                    let Some(behind) = body.get(length..) else { break };
                    rest = behind;
                }
                (KEY_UPDATE, 1, []) => break,
                // Nothing may follow it under the old key.
                (KEY_UPDATE, 1, &[requested @ (0 | 1)]) => {
                    self.update_incoming_key()?;
                    self.update_requested |= requested == 1;
                    rest = &[];
                }
                (KEY_UPDATE, 1, [_]) => {
                    let text = "a TLS key update is malformed: expected a request of 0 or 1";
                    return Err(Fault::new(AlertDescription::IllegalParameter, text));
                }
                _ => {
                    return Err(Fault::unexpected(
                        "a TLS handshake message is out of place: expected a key update",
                    ));
                }
            }
        }
        self.unfinished = rest.to_vec();
        Ok(())
    }

    fn update_incoming_key(&mut self) -> Result<(), Fault> {
        let secrets = match &mut self.schedule {
            KeySchedule::Client(schedule) => schedule.update_rx_secret(),
            KeySchedule::Server(schedule) => schedule.update_rx_secret(),
        };
        self.incoming = Cipher::new(secrets.map_err(Fault::internal)?, true)?;
        Ok(())
    }

    fn update_outgoing_key(&mut self, out: &mut Vec<u8>) -> Result<(), Fault> {
        if !self.outgoing.is_tls13 {
            return Err(Fault::internal(
                "a key of TLS 1.2 has encrypted 256 GiB: only TLS 1.3 can replace it",
            ));
        }
        self.outgoing.seal(ContentType::Handshake, out, |out| out.extend([KEY_UPDATE, 0, 0, 1, 0]))?;
        let secrets = match &mut self.schedule {
            KeySchedule::Client(schedule) => schedule.update_tx_secret(),
            KeySchedule::Server(schedule) => schedule.update_tx_secret(),
        };
        self.outgoing = Cipher::new(secrets.map_err(Fault::internal)?, true)?;
        self.update_requested = false;
        Ok(())
    }

    /// Appends records with at most `limit` bytes of `slices` to `out`. Returns the number of these bytes.
    pub fn seal(&mut self, slices: &[IoSlice<'_>], limit: usize, out: &mut Vec<u8>) -> Result<usize, Fault> {
        let count = slices.iter().map(|slice| slice.len()).sum::<usize>().min(limit);
        let mut pieces = slices.iter().flat_map(|slice| slice.chunks(PIECE));
        let mut piece: &[u8] = &[];
        for done in (0..count).step_by(TEXT_MAX) {
            if self.update_requested || self.outgoing.blocks_left == 0 {
                self.update_outgoing_key(out)?;
            }
            self.outgoing.seal(ContentType::ApplicationData, out, |out| {
                let end = out.len() + TEXT_MAX.min(count - done);
                while out.len() < end {
                    if piece.is_empty() {
                        piece = pieces.next().unwrap_or_default();
                    }
                    let (taken, rest) = piece.split_at(piece.len().min(end - out.len()));
                    out.extend_from_slice(taken);
                    piece = rest;
                }
            })?;
        }
        Ok(count)
    }

    /// Whether nothing may be sealed any more.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Appends close_notify to `out`, once.
    pub fn close(&mut self, out: &mut Vec<u8>) {
        self.end(WARNING, Some(AlertDescription::CloseNotify), out);
    }

    /// Appends the alert for a fault to `out`.
    pub fn fail(&mut self, fault: &Fault, out: &mut Vec<u8>) {
        self.end(FATAL, fault.alert, out);
    }

    fn end(&mut self, level: u8, alert: Option<AlertDescription>, out: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.has_ended, true)
            && let Some(alert) = alert
        {
            // Without the alert, the peer still sees the socket close.
            let _ = self.outgoing.seal(ContentType::Alert, out, |out| out.extend([level, alert.into()]));
        }
    }
}
