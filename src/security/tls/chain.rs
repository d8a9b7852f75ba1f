//! Completes a listener's chain with the intermediate CAs from a file of CA certificates, as Erlang does for RabbitMQ.
//!
//! Issuers are found by their names and key identifiers. Clients verify the signatures.

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{ParsedExtension, X509Certificate, parse_x509_certificate};

/// Appends the issuers of the chain's last certificate, up to a root. The root is left out, because clients have it.
/// Certificates that are not valid now are skipped, since they could break a client that knows another path.
pub(crate) fn complete(chain: &mut Vec<CertificateDer<'static>>, authorities: &[CertificateDer<'static>]) {
    while let Some(issuer) = next_intermediate(chain, authorities) {
        chain.push(issuer.clone());
    }
}

fn next_intermediate<'a>(
    chain: &[CertificateDer<'static>],
    authorities: &'a [CertificateDer<'static>],
) -> Option<&'a CertificateDer<'static>> {
    let (_, last) = parse_x509_certificate(chain.last()?).ok()?;
    let mut found = None;
    for der in authorities {
        let Ok((_, authority)) = parse_x509_certificate(der) else { continue };
        if !authority.validity().is_valid() || !has_issued(&authority, &last) {
            continue;
        }
        if has_issued(&authority, &authority) {
            return None;
        }
        // Two CAs may have signed each other.
        found = found.or((!chain.contains(der)).then_some(der));
    }
    found.filter(|_| !has_issued(&last, &last))
}

fn has_issued(authority: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let own = authority.extensions().iter().find_map(|it| match it.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(key) => Some(key.0),
        _ => None,
    });
    let named = certificate.extensions().iter().find_map(|it| match it.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(issuer) => issuer.key_identifier.as_ref().map(|key| key.0),
        _ => None,
    });
    authority.subject().as_raw() == certificate.issuer().as_raw()
        && own.zip(named).is_none_or(|(own, named)| own == named)
}
