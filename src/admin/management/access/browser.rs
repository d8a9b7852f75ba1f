//! Detects requests that a browser sends on behalf of a page from another site.
//!
//! There are two attacks:
//!
//! - Cross-site request forgery: a page makes the browser send requests with the credentials that it has cached. The
//!   headers `Sec-Fetch-Site` and `Origin` reveal this. Clients other than browsers send neither.
//! - DNS rebinding: the page's host name resolves to 127.0.0.1, so that the browser treats the broker as part of the
//!   page's site. The header `Host` reveals this.

use axum::http::HeaderMap;
use axum::http::uri::Authority;
use std::net::IpAddr;

/// A proxy adds at least one of these headers when it forwards a request.
const OF_PROXIES: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // A value that is not text equals none of the values that are compared with it.
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// Whether a browser sent this request for a page of another site.
pub(crate) fn is_cross_site(headers: &HeaderMap) -> bool {
    match (text(headers, "sec-fetch-site"), text(headers, "origin")) {
        (Some("same-origin" | "none"), _) | (None, None) => false,
        (Some(_), _) => true,
        (None, Some(origin)) => {
            let asked = origin.split_once("://").map(|(_, authority)| authority);
            // A page of another site cannot set X-Forwarded-Host: that needs a CORS preflight, which always fails.
            let forwarded = text(headers, "x-forwarded-host").and_then(|hosts| hosts.split(',').next());
            asked.is_none() || ![text(headers, "host"), forwarded].contains(&asked)
        }
    }
}

/// Whether a proxy forwarded this request. Its client may be anywhere.
pub(crate) fn is_from_proxy(headers: &HeaderMap) -> bool {
    OF_PROXIES.iter().any(|name| headers.contains_key(*name))
}

/// The host name that the client used, if it could mean another machine. `localhost`, IP addresses and `own`
/// can only mean this one.
pub(crate) fn foreign_host<'a>(headers: &'a HeaderMap, own: &str) -> Option<&'a str> {
    let given = text(headers, "host").filter(|given| !given.is_empty())?;
    let Ok(authority) = given.parse::<Authority>() else { return Some(given) };
    let host = authority.host().trim_end_matches('.').to_ascii_lowercase();
    let is_address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok();
    let is_own = host == "localhost" || host.ends_with(".localhost") || host.eq_ignore_ascii_case(own);
    (!is_address && !is_own).then_some(given)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};

    fn headers(given: &[(&'static str, &'static str)]) -> HeaderMap {
        let header = |(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
        given.iter().copied().map(header).collect()
    }

    #[test]
    fn a_page_of_another_site_differs_from_programs_and_people() {
        let host = ("host", "localhost:15672");
        for (given, another) in [
            (vec![host], false),
            (vec![host, ("sec-fetch-site", "none")], false),
            (vec![host, ("sec-fetch-site", "same-origin"), ("origin", "http://localhost:15672")], false),
            (vec![host, ("origin", "http://localhost:15672")], false),
            (vec![host, ("sec-fetch-site", "cross-site")], true),
            (vec![host, ("sec-fetch-site", "same-site"), ("origin", "http://localhost:3000")], true),
            (vec![host, ("origin", "http://localhost:3000")], true),
            (vec![host, ("origin", "https://page.example")], true),
            (vec![host, ("origin", "null")], true),
            (vec![host, ("origin", "http://mq.example"), ("x-forwarded-host", "mq.example, inner")], false),
            (vec![host, ("origin", "http://page.example"), ("x-forwarded-host", "mq.example")], true),
        ] {
            assert_eq!(is_cross_site(&headers(&given)), another, "{given:?}");
        }
    }

    #[test]
    fn only_names_that_nobody_else_can_register_mean_this_machine() {
        for own in [
            "localhost",
            "LOCALHOST:15672",
            "a.localhost.:1",
            "127.0.0.1:15672",
            "[::1]:15672",
            "10.0.0.7",
            "mq1",
        ] {
            assert_eq!(foreign_host(&headers(&[("host", own)]), "mq1"), None, "{own}");
        }
        for other in ["page.example:15672", "localhost.page.example", "127.0.0.1.page.example", "mq2", "a b"]
        {
            assert_eq!(foreign_host(&headers(&[("host", other)]), "mq1"), Some(other));
        }
        assert_eq!(foreign_host(&headers(&[]), "mq1"), None, "browsers always send one");
    }
}
