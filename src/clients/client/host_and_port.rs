//! Parses `host`, `host:port` and, for IPv6, `[host]:port`. All forms of a broker's address share this part.

/// The port that brokers listen on for AMQP without TLS.
const DEFAULT_PORT: u16 = 5672;
/// The same with TLS.
const TLS_PORT: u16 = 5671;

/// Host without brackets, and port.
///
/// # Errors
/// What stands for a port and is no number from 1 to 65535.
pub(crate) fn host_and_port(place: &str, tls: bool) -> Result<(&str, u16), &str> {
    let (host, port) = match place.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':')),
        None => match place.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (place, None),
        },
    };
    let Some(port) = port else { return Ok((host, if tls { TLS_PORT } else { DEFAULT_PORT })) };
    match port.parse() {
        Ok(number) if number > 0 => Ok((host, number)),
        _ => Err(port),
    }
}
