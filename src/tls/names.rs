//! A certificate that rustls has verified becomes the name of a user, or the time when it expires.
//! Spec: RFC 5280, clause 4.1.

/// Which name in a client's certificate is its user. An empty name, or one with control characters, is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserFrom {
    /// The subject's common name. Of several it is the most specific: `ann` in `CN=ann,CN=Users,DC=shop`.
    #[default]
    CommonName,
    /// The whole subject as RFC 4514 writes it: `CN=ann,O=Shop`.
    Subject,
    /// The first alternative name that is a DNS name.
    Dns,
    /// The first alternative name that is an email address.
    Email,
    /// The first alternative name that is a URI.
    Uri,
}

const COMMON_NAME: &str = "2.5.4.3";
const ALTERNATIVE_NAMES: &str = "2.5.29.17";
/// The names of attributes, as OpenSSL prints them.
const ATTRIBUTES: [(&str, &str); 15] = [
    (COMMON_NAME, "CN"),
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

// Tags of DER.
const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const TELETEX_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const UTC_TIME: u8 = 0x17;
const BMP_STRING: u8 = 0x1e;
const EMAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const URI: u8 = 0x86;
const EXTENSIONS: u8 = 0xa3;

pub fn user(certificate: &[u8], from: UserFrom) -> Option<String> {
    let fields = Element::first(certificate)?.parts()?.first()?.parts()?;
    let [_version, _serial, _algorithm, _issuer, _validity, subject, rest @ ..] = &fields[..] else {
        return None;
    };
    let name = match from {
        UserFrom::CommonName => common_name(*subject),
        UserFrom::Subject => distinguished_name(*subject),
        UserFrom::Dns => alternative_name(rest, DNS),
        UserFrom::Email => alternative_name(rest, EMAIL),
        UserFrom::Uri => alternative_name(rest, URI),
    };
    name.filter(|name| !name.is_empty() && !name.contains(char::is_control))
}

/// When a certificate expires, in seconds since 1970. Spec: RFC 5280, clause 4.1.2.5.
pub fn expiry(certificate: &[u8]) -> Option<i64> {
    let fields = Element::first(certificate)?.parts()?.first()?.parts()?;
    let end = *fields.get(4)?.parts()?.get(1)?;
    let pairs = end.content.chunks_exact(2).map(|pair| str::from_utf8(pair).ok()?.parse().ok());
    let mut pairs: Vec<i64> = pairs.collect::<Option<_>>()?;
    if end.tag == UTC_TIME {
        pairs.insert(0, if *pairs.first()? < 50 { 20 } else { 19 });
    }
    let [century, year, month, day, hour, minute, second] = pairs[..] else { return None };
    // Years begin in March here, so that a leap day is the last one. 1970 begins on day 719,469.
    let (year, month) = (century * 100 + year - i64::from(month < 3), (month + 9) % 12);
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469;
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

fn common_name(subject: Element<'_>) -> Option<String> {
    let sets = subject.parts()?.into_iter().map(Element::entries).collect::<Option<Vec<_>>>()?;
    sets.iter().flatten().rfind(|(id, _)| id == COMMON_NAME)?.1.text()
}

fn distinguished_name(subject: Element<'_>) -> Option<String> {
    let mut sets = Vec::new();
    for set in subject.parts()?.into_iter().rev() {
        let attributes: Vec<_> =
            set.entries()?.iter().rev().map(|(id, value)| attribute(id, *value)).collect();
        sets.push(attributes.join("+"));
    }
    Some(sets.join(","))
}

/// Spec: RFC 4514, clauses 2.3 and 2.4. The escapes keep one subject from reading as another.
fn attribute(id: &str, value: Element<'_>) -> String {
    let name = ATTRIBUTES.iter().find(|(known, _)| *known == id).map(|(_, name)| *name);
    let mut written = format!("{}=", name.unwrap_or(id));
    let Some(text) = name.and(value.text()) else {
        written.push('#');
        written.extend(value.encoded.iter().map(|byte| format!("{byte:02X}")));
        return written;
    };
    for (at, character) in text.char_indices() {
        let at_edge = at == 0 && "# ".contains(character) || at + 1 == text.len() && character == ' ';
        if at_edge || "\"+,;<>\\".contains(character) {
            written.push('\\');
        }
        written.push(character);
    }
    written
}

fn alternative_name(fields: &[Element<'_>], tag: u8) -> Option<String> {
    let extensions = fields.iter().find(|field| field.tag == EXTENSIONS)?.parts()?.first()?.entries()?;
    let (_, names) = extensions.iter().find(|(id, _)| id == ALTERNATIVE_NAMES)?;
    names.parts()?.first()?.parts()?.iter().find(|name| name.tag == tag)?.text()
}

/// A value in DER. Whatever is malformed gives `None`. Spec: X.690, clause 8.1.
#[derive(Clone, Copy)]
struct Element<'a> {
    tag: u8,
    content: &'a [u8],
    /// Tag, length and content.
    encoded: &'a [u8],
}

impl<'a> Element<'a> {
    fn first(bytes: &'a [u8]) -> Option<Element<'a>> {
        let (tag, header, length) = match *bytes {
            [tag, length @ ..=0x7f, ..] => (tag, 2, length.into()),
            [tag, 0x81, length, ..] => (tag, 3, length.into()),
            [tag, 0x82, high, low, ..] => (tag, 4, u16::from_be_bytes([high, low])),
            _ => return None,
        };
        let encoded = bytes.get(..header + usize::from(length))?;
        Some(Element { tag, content: &encoded[header..], encoded })
    }

    fn parts(self) -> Option<Vec<Element<'a>>> {
        let (mut parts, mut rest) = (Vec::new(), self.content);
        while !rest.is_empty() {
            let part = Element::first(rest)?;
            rest = &rest[part.encoded.len()..];
            parts.push(part);
        }
        Some(parts)
    }

    /// Parts that each begin with an object identifier and end with a value: attributes, or extensions.
    fn entries(self) -> Option<Vec<(String, Element<'a>)>> {
        let entry = |part: Element<'a>| match part.parts()?[..] {
            [id, .., value] => Some((id.identifier()?, value)),
            _ => None,
        };
        self.parts()?.into_iter().map(entry).collect()
    }

    /// An object identifier with dots. Spec: X.690, clause 8.19.
    fn identifier(self) -> Option<String> {
        let mut numbers = self.content.split_inclusive(|byte| *byte < 0x80).map(|digits| {
            digits
                .iter()
                .try_fold(0u128, |number, digit| Some(number.checked_mul(128)? | u128::from(digit & 0x7f)))
        });
        let both = numbers.next()??;
        let top = (both / 40).min(2);
        numbers.try_fold(format!("{top}.{}", both - 40 * top), |id, number| Some(format!("{id}.{}", number?)))
    }

    fn text(self) -> Option<String> {
        match self.tag {
            UTF8_STRING | PRINTABLE_STRING | IA5_STRING | EMAIL | DNS | URI => {
                String::from_utf8(self.content.to_vec()).ok()
            }
            // In practice it is Latin-1.
            TELETEX_STRING => Some(self.content.iter().copied().map(char::from).collect()),
            BMP_STRING => {
                let (units, []) = self.content.as_chunks() else { return None };
                char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect()
            }
            _ => None,
        }
    }
}
