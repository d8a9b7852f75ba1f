//! Recognises the protocol by the first eight bytes of a connection.
//!
//! If the header is missing or belongs to another protocol, the broker replies with a header that it
//! supports and closes the socket (0-9-1 spec 4.2.2, 0-10 spec 4.3).

use fairlead_driver::Socket;
use fairlead_management::Protocol;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use fairlead_amqp_0_9_1::codec::protocol_header::{PROTOCOL_HEADER, Recognised, recognise};
use fairlead_amqp_0_10::codec::protocol_header::PROTOCOL_HEADER as AMQP_0_10;
use fairlead_amqp_1_0::codec::frame::{AMQP_HEADER, SASL_HEADER};

/// AMQP 1.0's request to start TLS. It is refused, because clients start TLS before any header.
const TLS_HEADER: [u8; LENGTH] = *b"AMQP\x02\x01\x00\x00";

/// The first byte of MQTT's CONNECT.
const MQTT_CONNECT: u8 = 0x10;
/// The beginnings of STOMP's first frame. The line end distinguishes it from HTTP's CONNECT.
const STOMP_CONNECT: [&[u8]; 4] = [b"CONNECT\n", b"CONNECT\r", b"STOMP\n", b"STOMP\r"];

/// The length of a protocol header.
const LENGTH: usize = PROTOCOL_HEADER.len();

/// What a connection began with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sniffed {
    /// The header of AMQP 0-9-1.
    Amqp091,
    /// The header of AMQP 0-10.
    Amqp010,
    /// A header of AMQP 1.0.
    Amqp10 {
        /// Whether it is the header of the SASL layer.
        uses_sasl: bool,
    },
    /// These bytes of MQTT's first packet.
    Mqtt(Box<[u8]>),
    /// These bytes of STOMP's first frame.
    Stomp(Box<[u8]>),
    /// The peer closed before it had sent a header.
    Closed,
    /// Something else; these are its first bytes. The peer was told which protocol the broker speaks.
    Other(Box<[u8]>),
}

impl Sniffed {
    /// The protocol that was recognised.
    pub fn protocol(&self) -> Option<Protocol> {
        match self {
            Sniffed::Amqp091 | Sniffed::Amqp010 | Sniffed::Amqp10 { .. } => Some(Protocol::Amqp),
            Sniffed::Mqtt(_) => Some(Protocol::Mqtt),
            Sniffed::Stomp(_) => Some(Protocol::Stomp),
            Sniffed::Closed | Sniffed::Other(_) => None,
        }
    }
}

/// Waits for the first bytes of a connection whose protocol is known. On a WebSocket, AMQP is version 1.0.
///
/// # Errors
/// Reading failed, or an AMQP header is that of another version.
pub async fn expect(socket: &mut Socket, protocol: Protocol) -> io::Result<Sniffed> {
    let begun = match protocol {
        Protocol::Amqp => return sniff_websocket(socket).await,
        Protocol::Mqtt => Sniffed::Mqtt,
        Protocol::Stomp => Sniffed::Stomp,
    };
    let mut first = [0; LENGTH];
    let count = socket.read(&mut first).await?;
    Ok(if count == 0 { Sniffed::Closed } else { begun(first[..count].into()) })
}

/// Reads the protocol header.
///
/// # Errors
/// Reading or writing failed.
pub async fn sniff(stream: &mut Socket) -> io::Result<Sniffed> {
    let mut header = [0u8; LENGTH];
    let mut filled = 0;
    loop {
        if header[..filled] == AMQP_0_10 {
            return Ok(Sniffed::Amqp010);
        }
        if header[..filled] == AMQP_HEADER || header[..filled] == SASL_HEADER {
            return Ok(Sniffed::Amqp10 { uses_sasl: header == SASL_HEADER });
        }
        if header[0] == MQTT_CONNECT {
            return Ok(Sniffed::Mqtt(header[..filled].into()));
        }
        if STOMP_CONNECT.iter().any(|start| header[..filled].starts_with(start)) {
            return Ok(Sniffed::Stomp(header[..filled].into()));
        }
        let is_incomplete = filled < LENGTH
            && [&AMQP_0_10[..], &AMQP_HEADER, &SASL_HEADER, &TLS_HEADER]
                .iter()
                .chain(&STOMP_CONNECT)
                .any(|it| it.starts_with(&header[..filled]));
        match recognise(&header[..filled]) {
            Recognised::Accepted => return Ok(Sniffed::Amqp091),
            Recognised::Refused if is_incomplete => {}
            Recognised::Refused => {
                stream.write_all(if header == TLS_HEADER { &SASL_HEADER } else { &PROTOCOL_HEADER }).await?;
                stream.shutdown().await?;
                return Ok(Sniffed::Other(header[..filled].into()));
            }
            Recognised::Incomplete => {}
        }
        let count = stream.read(&mut header[filled..]).await?;
        if count == 0 {
            return Ok(Sniffed::Closed);
        }
        filled += count;
    }
}

async fn sniff_websocket(socket: &mut Socket) -> io::Result<Sniffed> {
    let mut header = [0u8; LENGTH];
    socket.read_exact(&mut header).await?;
    if header == AMQP_HEADER || header == SASL_HEADER {
        return Ok(Sniffed::Amqp10 { uses_sasl: header == SASL_HEADER });
    }
    socket.write_all(&SASL_HEADER).await?;
    socket.shutdown().await?;
    let text =
        format!("unsupported protocol header '{}' on a WebSocket, expected AMQP 1.0", header.escape_ascii());
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}

/// Guesses from the first bytes what the client wanted, and says where to find it.
pub fn hint(sent: &[u8]) -> &'static str {
    match sent {
        [b'A', b'M', b'Q', b'P', ..] => "unsupported AMQP version, expected 0-9-1, 0-10 or 1.0",
        [0x16, 3, ..] => "TLS on a plaintext port; set tls.certificate and connect to tls.amqp",
        [b'\r', b'\n', b'\r', b'\n', 0, ..] | [b'P', b'R', b'O', b'X', b'Y', ..] => {
            "unexpected PROXY protocol header; set listeners.proxy_protocol to accept it"
        }
        [b'G', b'E', b'T', b' ', ..] | [b'P', b'O', b'S', b'T', ..] | [b'H', b'E', b'A', b'D', ..] => {
            "HTTP on the AMQP port; connect to listeners.http"
        }
        _ => "unknown protocol header, expected AMQP 0-9-1, 0-10 or 1.0, MQTT or STOMP",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_wanted_is_guessed_from_the_first_bytes() {
        for (sent, word) in [
            (&b"AMQP\x03\x02\x00\x00"[..], "0-9-1"),
            (b"\x16\x03\x01\x02\x00\x01\x00\x01", "TLS"),
            (b"\r\n\r\n\x00\r\nQ", "listeners.proxy_protocol"),
            (b"GET /api", "listeners.http"),
            (b"\xff", "unknown protocol header"),
        ] {
            assert!(hint(sent).contains(word), "{}", sent.escape_ascii());
        }
    }
}
