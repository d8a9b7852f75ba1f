//! Reads the user name and the expiry time from a certificate that rustls has verified.

use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::prelude::{AttributeTypeAndValue, GeneralName, X509Certificate, parse_x509_certificate};

/// Which name in a client's certificate is its user. An empty name, or one with control characters, is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserFrom {
    /// The subject's common name. Of several it is the most specific: `ann` in `CN=ann,CN=Users,DC=shop`.
    #[default]
    CommonName,
    /// The whole subject as RFC 4514 writes it: `CN=ann,O=Shop`.
    Subject,
    /// The whole subject as RabbitMQ writes it: `EMAILADDRESS=j@shop.example,CN=j\C3\B6rg`.
    RabbitmqSubject,
    /// The first alternative name that is a DNS name.
    Dns,
    /// The first alternative name that is an email address.
    Email,
    /// The first alternative name that is a URI.
    Uri,
}

/// The names of attributes, as OpenSSL prints them.
const ATTRIBUTES: [(&str, &str); 15] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.4", "SN"),
    ("2.5.4.5", "serialNumber"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "street"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.12", "title"),
    ("2.5.4.17", "postalCode"),
    ("2.5.4.42", "GN"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("1.2.840.113549.1.9.1", "emailAddress"),
];

/// The names of attributes, as RabbitMQ prints them.
const RABBITMQ_ATTRIBUTES: [(&str, &str); 16] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.4", "SN"),
    ("2.5.4.5", "SERIALNUMBER"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.12", "TITLE"),
    ("2.5.4.42", "GIVENNAME"),
    ("2.5.4.43", "INITIALS"),
    ("2.5.4.44", "GENERATIONQUALIFIER"),
    ("2.5.4.65", "PSEUDONYM"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("1.2.840.113549.1.9.1", "EMAILADDRESS"),
];

/// The user in a certificate in DER. `None` if it has no usable name of this kind.
pub fn user(certificate: &[u8], from: UserFrom) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let name = match from {
        UserFrom::CommonName => text(certificate.subject().iter_common_name().last()?.attr_value()),
        UserFrom::Subject => distinguished_name(&certificate, false),
        UserFrom::RabbitmqSubject => distinguished_name(&certificate, true),
        UserFrom::Dns | UserFrom::Email | UserFrom::Uri => alternative_name(&certificate, from),
    };
    name.filter(|name| !name.is_empty() && !name.contains(char::is_control))
}

/// When a certificate expires, in seconds since 1970.
pub fn expiry(certificate: &[u8]) -> Option<i64> {
    Some(parse_x509_certificate(certificate).ok()?.1.validity().not_after.timestamp())
}

/// The subject in the form of RFC 4514. The library's own form has no escapes, so two subjects could look the same.
fn distinguished_name(certificate: &X509Certificate<'_>, as_rabbitmq: bool) -> Option<String> {
    let mut sets = Vec::new();
    for set in certificate.subject().iter() {
        let mut attributes = set.iter().map(|it| attribute(it, as_rabbitmq)).collect::<Option<Vec<_>>>()?;
        if !as_rabbitmq {
            attributes.reverse();
        }
        sets.push(attributes.join("+"));
    }
    sets.reverse();
    Some(sets.join(","))
}

/// Spec: RFC 4514, clauses 2.3 and 2.4. RabbitMQ also writes the value of an attribute without a name as text, and
/// escapes every byte outside ASCII 32 to 125.
fn attribute(attribute: &AttributeTypeAndValue<'_>, as_rabbitmq: bool) -> Option<String> {
    let (id, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let names: &[_] = if as_rabbitmq { &RABBITMQ_ATTRIBUTES } else { &ATTRIBUTES };
    let name = names.iter().find(|(known, _)| *known == id).map(|(_, name)| *name);
    let mut written = format!("{}=", name.unwrap_or(&id));
    let Some(text) = text(value).filter(|_| as_rabbitmq || name.is_some()) else {
        written.push('#');
        written.extend(value.to_der_vec().ok()?.iter().map(|byte| format!("{byte:02X}")));
        return Some(written);
    };
    for (at, character) in text.char_indices() {
        if as_rabbitmq && !(' '..'~').contains(&character) {
            written.extend(character.encode_utf8(&mut [0; 4]).bytes().map(|byte| format!("\\{byte:02X}")));
            continue;
        }
        let at_edge = at == 0 && "# ".contains(character) || at + 1 == text.len() && character == ' ';
        if at_edge || "\"+,;<>\\".contains(character) {
            written.push('\\');
        }
        written.push(character);
    }
    Some(written)
}

fn alternative_name(certificate: &X509Certificate<'_>, from: UserFrom) -> Option<String> {
    certificate.subject_alternative_name().ok()??.value.general_names.iter().find_map(|name| {
        match (from, name) {
            (UserFrom::Dns, GeneralName::DNSName(name))
            | (UserFrom::Email, GeneralName::RFC822Name(name))
            | (UserFrom::Uri, GeneralName::URI(name)) => Some((*name).to_owned()),
            _ => None,
        }
    })
}

fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            String::from_utf8(value.data.to_vec()).ok()
        }
        // In practice a Teletex string is Latin-1.
        Tag::TeletexString => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => value.as_bmpstring().ok().map(|text| text.string()),
        _ => None,
    }
}
