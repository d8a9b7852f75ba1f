//! The entries of `bridges.allowed_hosts`, and the addresses that need one.

use ipnet::IpNet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

/// A host or network with a port, to which bridges may connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedHost {
    hosts: Hosts,
    /// `None` is any port.
    port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Hosts {
    Name(String),
    /// The names that end with this text, which begins with a dot.
    Suffix(String),
    Network(IpNet),
}

impl FromStr for AllowedHost {
    type Err = String;

    fn from_str(text: &str) -> Result<AllowedHost, String> {
        let wrong = || {
            format!(
                "{text:?}, expected HOST:PORT, such as mq.example:5671, *.example:5672, 10.0.0.0/8:* or [fd00::/8]:5672"
            )
        };
        let (host, port) = text.trim().rsplit_once(':').ok_or_else(wrong)?;
        let port =
            if port == "*" { None } else { Some(port.parse().ok().filter(|it| *it > 0).ok_or_else(wrong)?) };
        let bare = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        if bare.is_none() && host.contains(':') {
            return Err(wrong());
        }
        let bare = bare.unwrap_or(host);
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
        };
        let hosts = match bare.parse::<IpNet>().or_else(|_| bare.parse::<IpAddr>().map(IpNet::from)) {
            Ok(network) => Hosts::Network(network),
            Err(_) if host.strip_prefix("*.").is_some_and(is_name) => {
                Hosts::Suffix(host[1..].to_ascii_lowercase())
            }
            Err(_) if is_name(host) => Hosts::Name(host.to_ascii_lowercase()),
            Err(_) => return Err(wrong()),
        };
        Ok(AllowedHost { hosts, port })
    }
}

impl AllowedHost {
    fn has_port(&self, port: u16) -> bool {
        self.port.is_none_or(|own| own == port)
    }

    /// Whether this entry allows a connection to `address`, which `name` has resolved to.
    pub(super) fn allows(&self, name: &str, address: SocketAddr) -> bool {
        let ip = address.ip().to_canonical();
        self.has_port(address.port())
            && match &self.hosts {
                // A network that merely includes them, such as 0.0.0.0/0, does not list link-local addresses.
                Hosts::Network(network) => {
                    network.contains(&ip) && (!must_be_listed(ip) || must_be_listed(network.network()))
                }
                // The owner of a name could otherwise point it at a metadata service.
                Hosts::Name(_) | Hosts::Suffix(_) => {
                    !must_be_listed(ip) && self.may_allow(name, address.port())
                }
            }
    }

    /// Whether this entry could allow a host, without resolving it.
    pub(super) fn may_allow(&self, host: &str, port: u16) -> bool {
        self.has_port(port)
            && match (&self.hosts, host.parse::<IpAddr>()) {
                (Hosts::Network(_), Ok(ip)) => self.allows(host, SocketAddr::new(ip, port)),
                (Hosts::Network(_), Err(_)) => true,
                (Hosts::Name(name), _) => name == host,
                (Hosts::Suffix(suffix), ip) => ip.is_err() && host.ends_with(suffix),
            }
    }
}

/// Whether an address is link-local, or is that of EC2's metadata services on IPv6.
pub(super) fn must_be_listed(ip: IpAddr) -> bool {
    const EC2: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0);
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.segments()[..4] == EC2.segments()[..4],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_checked_against_the_resolved_address() {
        for (entry, name, address, expected) in [
            ("MQ.example:5672", "mq.example", "192.0.2.1:5672", true),
            ("mq.example:5672", "mq.example", "192.0.2.1:5673", false),
            ("*.example:*", "a.b.example", "192.0.2.1:1", true),
            ("*.example:*", "badexample", "192.0.2.1:1", false),
            ("192.0.2.0/24:5672", "any.name", "192.0.2.9:5672", true),
            ("192.0.2.0/24:5672", "any.name", "[::ffff:192.0.2.9]:5672", true),
            ("192.0.2.0/24:5672", "any.name", "198.51.100.1:5672", false),
            ("[2001:db8::/32]:5672", "any.name", "[2001:db8::1]:5672", true),
            ("mq.example:80", "mq.example", "169.254.7.7:80", false),
            ("0.0.0.0/0:*", "169.254.7.7", "169.254.7.7:80", false),
            ("[::/0]:*", "any.name", "[fe80::1]:80", false),
            ("169.254.7.7:80", "169.254.7.7", "169.254.7.7:80", true),
        ] {
            let allows = entry.parse::<AllowedHost>().unwrap().allows(name, address.parse().unwrap());
            assert_eq!(allows, expected, "{entry} for {name} at {address}");
        }
    }

    #[test]
    fn an_entry_needs_a_host_and_a_port() {
        for entry in ["mq.example", ":5672", "mq:0", "*:5672", "::1:5672", "amqp://mq:5672", "10.0.0.0/33:1"]
        {
            assert!(entry.parse::<AllowedHost>().unwrap_err().contains("expected HOST:PORT"), "{entry}");
        }
    }
}
