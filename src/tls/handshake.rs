//! Lets rustls make a handshake over a socket, and takes the keys.
//!
//! rustls gets one whole record at a time, within an allowance. So it never sees what follows the handshake.

use crate::encrypted::Encrypted;
use crate::records::framing::Allowance;
use crate::records::{KeySchedule, Records};
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus};
use rustls::{CommonState, Error, ExtractedSecrets};
use std::io::{self, ErrorKind};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The most bytes that a read asks the socket for. Less than a record, as [`Encrypted::new`] demands.
const READ_SIZE: usize = 8 * 1024;

/// What the client and the server of rustls have in common.
pub trait Side {
    type Data;
    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;
    fn state(&self) -> &CommonState;
    fn into_keys(self) -> Result<(ExtractedSecrets, KeySchedule), Error>;
}

impl Side for UnbufferedClientConnection {
    type Data = ClientConnectionData;

    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(records)
    }

    fn state(&self) -> &CommonState {
        self
    }

    fn into_keys(self) -> Result<(ExtractedSecrets, KeySchedule), Error> {
        self.dangerous_into_kernel_connection().map(|(secrets, rest)| (secrets, KeySchedule::Client(rest)))
    }
}

impl Side for UnbufferedServerConnection {
    type Data = ServerConnectionData;

    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(records)
    }

    fn state(&self) -> &CommonState {
        self
    }

    fn into_keys(self) -> Result<(ExtractedSecrets, KeySchedule), Error> {
        self.dangerous_into_kernel_connection().map(|(secrets, rest)| (secrets, KeySchedule::Server(rest)))
    }
}

pub struct Handshake<S> {
    side: S,
    allowance: Allowance,
    pub incoming: Vec<u8>,
    /// How many bytes of `incoming` rustls has seen. It keeps an unfinished message there.
    admitted: usize,
    pub outgoing: Vec<u8>,
}

impl<S: Side> Handshake<S> {
    /// A handshake in which the peer may send so many `bytes`. It is boxed to keep futures small.
    pub fn new(side: S, bytes: usize) -> Box<Handshake<S>> {
        let allowance = Allowance::new(bytes, "in its TLS handshake");
        Box::new(Handshake { side, allowance, incoming: Vec::new(), admitted: 0, outgoing: Vec::new() })
    }

    /// Makes the handshake. `user_of` finds the user in the peer's verified certificate.
    pub async fn run(
        mut self: Box<Self>,
        mut socket: TcpStream,
        user_of: impl FnOnce(&[u8]) -> Option<String>,
    ) -> io::Result<Box<Encrypted>> {
        loop {
            // If rustls has found a fault, its alert tells the peer why, if the socket takes it.
            let is_complete = self.advance().inspect_err(|_| drop(socket.try_write(&self.outgoing)))?;
            socket.write_all(&std::mem::take(&mut self.outgoing)).await?;
            if is_complete {
                break;
            }
            socket.readable().await?;
            self.read(&socket)?;
        }
        let certificate = self.side.state().peer_certificates().and_then(<[_]>::first);
        let named = (certificate.is_some(), certificate.and_then(|own| user_of(own)));
        debug_assert_eq!(self.admitted, 0, "rustls lets nothing follow the last message in its record");
        let ahead = self.incoming.to_vec();
        let mut encrypted = Encrypted::new(socket, self.into_records()?, ahead);
        (encrypted.has_certificate, encrypted.user) = named;
        Ok(encrypted)
    }

    /// Takes the keys of a complete handshake.
    pub fn into_records(self) -> io::Result<Records> {
        let (secrets, schedule) = self.side.into_keys().map_err(invalid)?;
        Ok(Records::new(secrets, schedule)?)
    }

    fn read(&mut self, socket: &TcpStream) -> io::Result<()> {
        let mut buffer = [0; READ_SIZE];
        let room = self.allowance.room() - (self.incoming.len() - self.admitted);
        match socket.try_read(&mut buffer[..room.min(READ_SIZE)]) {
            Ok(0) => Err(peer_left()),
            Ok(count) => {
                self.incoming.reserve_exact(count);
                self.incoming.extend_from_slice(&buffer[..count]);
                Ok(())
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Gets as far as `incoming` allows. True if the handshake is complete once `outgoing` is sent.
    pub fn advance(&mut self) -> io::Result<bool> {
        loop {
            while self.step().inspect_err(|_| self.take_alert())? {}
            if !self.side.state().is_handshaking() {
                return Ok(true);
            }
            let Some(length) = self.allowance.first_record(&self.incoming[self.admitted..])? else {
                return Ok(false);
            };
            self.allowance.take(length);
            self.admitted += length;
        }
    }

    fn take_alert(&mut self) {
        while self.side.state().wants_write() && matches!(self.step(), Ok(true)) {}
    }

    /// Does what rustls wants next. False if it waits for the peer.
    fn step(&mut self) -> io::Result<bool> {
        let UnbufferedStatus { discard, state } = self.side.process(&mut self.incoming[..self.admitted]);
        let goes_on = state.map_err(invalid).and_then(|state| match state {
            ConnectionState::EncodeTlsData(record) => encode(record, &mut self.outgoing).map(|()| true),
            ConnectionState::TransmitTlsData(records) => {
                records.done();
                Ok(true)
            }
            ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => Ok(false),
            ConnectionState::PeerClosed | ConnectionState::Closed => Err(peer_left()),
            _ => Err(invalid("the peer sends data too early: expected the rest of its TLS handshake")),
        });
        self.incoming.drain(..discard);
        self.admitted -= discard;
        goes_on
    }
}

fn encode<Data>(mut record: EncodeTlsData<'_, Data>, out: &mut Vec<u8>) -> io::Result<()> {
    let start = out.len();
    // rustls tells the size only by this error.
    if let Err(EncodeError::InsufficientSize(size)) = record.encode(&mut []) {
        out.resize(start + size.required_size, 0);
        record.encode(&mut out[start..]).map_err(invalid)?;
    }
    Ok(())
}

fn invalid(fault: impl ToString) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, fault.to_string())
}

fn peer_left() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the peer left during the TLS handshake")
}
