//! Reads the PROXY protocol header, in which a load balancer names the real client.
//!
//! Source: the PROXY protocol specification, sections 2.1 (version 1, text) and 2.2 (version 2, binary). Addresses of TCP
//! over IPv4 and IPv6 are used; everything else (LOCAL, UNKNOWN, UNIX, type-length-values) is read and ignored.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
const TEXT_SIGNATURE: &[u8] = b"PROXY ";
/// The shortest and the longest header of version 1, with its line end.
const MIN_TEXT_BYTES: usize = 15;
const MAX_TEXT_BYTES: usize = 107;
/// The bytes of two IPv6 addresses with their ports.
const ADDRESS_BYTES: u64 = 36;

/// Reads the header. Returns the client that it names, or `None` if the load balancer speaks for itself.
///
/// Reading stops at the first byte that cannot belong to the header. A client that comes without a proxy
/// sends only a few bytes and then waits for an answer.
///
/// # Errors
/// `InvalidData` says what is wrong with the header. Other errors are the socket's.
pub async fn read(stream: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut head = [0u8; MIN_TEXT_BYTES];
    let mut filled = 0;
    while filled < head.len() {
        let count = stream.read(&mut head[filled..]).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        filled += count;
        let fits =
            |signature: &[u8]| head[..filled].iter().zip(signature).all(|(sent, wanted)| sent == wanted);
        if !fits(&SIGNATURE) && !fits(TEXT_SIGNATURE) {
            let sent = head[..filled].escape_ascii();
            return Err(invalid(&format!(
                "listeners.proxy_protocol is true, but \"{sent}\" is not a PROXY protocol header"
            )));
        }
    }
    if head.starts_with(TEXT_SIGNATURE) {
        return read_text(stream, head.to_vec()).await;
    }
    if head[12] >> 4 != 2 {
        return Err(invalid(
            "the binary PROXY protocol header has an unsupported version, expected version 2",
        ));
    }
    let length = u64::from(u16::from_be_bytes([head[14], stream.read_u8().await?]));
    let mut block = vec![0u8; length.min(ADDRESS_BYTES) as usize];
    stream.read_exact(&mut block).await?;
    let extensions = length.saturating_sub(ADDRESS_BYTES);
    if tokio::io::copy(&mut stream.take(extensions), &mut tokio::io::sink()).await? < extensions {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    address(head[12] & 0x0f, head[13], &block)
}

/// Reads the rest of a header of version 1, byte by byte, because what follows belongs to the client.
async fn read_text(stream: &mut TcpStream, mut line: Vec<u8>) -> io::Result<Option<SocketAddr>> {
    while !line.ends_with(b"\n") && line.len() < MAX_TEXT_BYTES {
        line.push(stream.read_u8().await?);
    }
    let words: Vec<&str> = str::from_utf8(&line)
        .ok()
        .and_then(|text| text.strip_suffix("\r\n"))
        .unwrap_or_default()
        .split(' ')
        .collect();
    let client = match words[..] {
        [_, "UNKNOWN", ..] => return Ok(None),
        [_, "TCP4" | "TCP6", source, _, port, _] => source.parse::<IpAddr>().ok().zip(port.parse().ok()),
        _ => None,
    };
    let expected = || {
        invalid(&format!(
            "the PROXY protocol header is \"{}\", expected PROXY TCP4|TCP6 SOURCE DESTINATION PORT PORT",
            line.escape_ascii()
        ))
    };
    client.map(|client| Some(client.into())).ok_or_else(expected)
}

fn address(command: u8, family: u8, block: &[u8]) -> io::Result<Option<SocketAddr>> {
    match (command, family) {
        (0, _) => Ok(None),
        (1, 0x11) => {
            let [a, b, c, d] = field(block, 0)?;
            Ok(Some((IpAddr::V4(Ipv4Addr::new(a, b, c, d)), u16::from_be_bytes(field(block, 8)?)).into()))
        }
        (1, 0x21) => {
            let octets: [u8; 16] = field(block, 0)?;
            Ok(Some((IpAddr::V6(Ipv6Addr::from(octets)), u16::from_be_bytes(field(block, 32)?)).into()))
        }
        (1, _) => Ok(None),
        _ => Err(invalid("the PROXY protocol command is neither LOCAL nor PROXY")),
    }
}

fn field<const N: usize>(block: &[u8], at: usize) -> io::Result<[u8; N]> {
    block
        .get(at..at + N)
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| invalid("the PROXY protocol address block is too short for its family"))
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_both_families_are_read_and_the_rest_is_skipped() {
        let mut v6 = Ipv6Addr::LOCALHOST.octets().repeat(2);
        v6.extend_from_slice(&[0x16, 0x28, 0x16, 0x28]);
        let check = |command, family, block: &[u8], expect: Result<Option<&str>, ()>| {
            let got = address(command, family, block).map_err(|_| ());
            assert_eq!(got, expect.map(|text| text.map(|text| text.parse().unwrap())));
        };
        check(1, 0x11, &[10, 0, 0, 1, 10, 0, 0, 2, 0x30, 0x39, 0x16, 0x28], Ok(Some("10.0.0.1:12345")));
        check(1, 0x21, &v6, Ok(Some("[::1]:5672")));
        check(0, 0x11, &[], Ok(None));
        check(1, 0x31, &[0; 216], Ok(None));
        check(1, 0x11, &[10, 0, 0], Err(()));
        check(2, 0x11, &[0; 12], Err(()));
    }
}
