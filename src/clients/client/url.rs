//! Splits AMQP URLs. Callers apply their own defaults and errors, because a bridge must never quote a URL.

/// The parts of `amqp[s]://[USER[:PASSWORD]@]HOST[:PORT][/PATH][?QUERY]`, still percent-encoded.
pub struct Url<'a> {
    /// Whether the scheme is `amqps`.
    pub is_secure: bool,
    /// The user and the password.
    pub login: Option<(&'a str, Option<&'a str>)>,
    /// The host, without brackets.
    pub host: &'a str,
    /// The text between the host and the path, including its `:`.
    pub port: &'a str,
    /// The path, without its first `/`.
    pub path: &'a str,
    /// The query, without its `?`.
    pub query: &'a str,
}

impl<'a> Url<'a> {
    /// Returns `None` unless the scheme is `amqp` or `amqps`.
    #[must_use]
    pub fn split(text: &'a str) -> Option<Self> {
        let (scheme @ ("amqp" | "amqps"), rest) = text.split_once("://")? else { return None };
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, place) = authority.rsplit_once('@').unzip();
        let login = login.map(|it| it.split_once(':').map_or((it, None), |(user, rest)| (user, Some(rest))));
        let (host, port) = split_host(place.unwrap_or(authority));
        Some(Url { is_secure: scheme == "amqps", login, host, port, path, query })
    }
}

/// Splits `HOST[:PORT]` after the host, and removes the brackets of an IPv6 address.
pub(crate) fn split_host(place: &str) -> (&str, &str) {
    let bracketed = place.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    bracketed.unwrap_or_else(|| place.split_at(place.find(':').unwrap_or(place.len())))
}

/// Parses a port, or returns AMQP's default port. The error is the text that is not a number from 1 to 65535.
pub fn parse_port(port: Option<&str>, is_secure: bool) -> Result<u16, String> {
    let Some(port) = port else { return Ok(if is_secure { 5671 } else { 5672 }) };
    port.parse().ok().filter(|number| *number > 0).ok_or_else(|| port.to_owned())
}

/// The names and values of a query, still percent-encoded.
pub fn parameters(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').filter(|it| !it.is_empty()).map(|it| it.split_once('=').unwrap_or((it, "")))
}
