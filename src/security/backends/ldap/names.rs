//! Fills a user's name into the patterns for DNs and filters.

use ldap3::{dn_escape, ldap_escape};
use std::borrow::Cow;

/// The name to bind with. `None` if the user's name does not fit the pattern.
pub(super) fn bind_name(pattern: &str, name: &str) -> Option<String> {
    if pattern.contains('=') {
        return fill(pattern, name, "", dn_escape);
    }
    // Active Directory's other names have no escapes. A DN as the user's name must not get around a domain in the pattern.
    fill(pattern, name, "", Cow::Borrowed).filter(|filled| !filled.contains('=') || filled == name)
}

/// `None` if the user's name does not fit the pattern.
pub(super) fn filter(pattern: &str, name: &str, dn: &str) -> Option<String> {
    fill(pattern, name, dn, ldap_escape)
}

/// Replaces all variables in one pass, so that a name is never read as a variable.
fn fill<'a>(
    pattern: &str,
    name: &'a str,
    dn: &'a str,
    escape: impl Fn(&'a str) -> Cow<'a, str>,
) -> Option<String> {
    let (domain, user) =
        name.split_once('\\').filter(|(domain, user)| !domain.is_empty() && !user.is_empty()).unzip();
    let values =
        [("{username}", Some(name)), ("{ad_domain}", domain), ("{ad_user}", user), ("{dn}", Some(dn))];
    let (mut filled, mut rest) = (String::new(), pattern);
    while let Some((start, variable, value)) =
        values.iter().filter_map(|(variable, value)| Some((rest.find(variable)?, variable, *value))).min()
    {
        filled += &rest[..start];
        filled += &escape(value?);
        rest = &rest[start + variable.len()..];
    }
    Some(filled + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_dn_is_escaped() {
        for (pattern, name, expected) in [
            ("uid={username},dc=x", "a,b", Some(r"uid=a\2cb,dc=x")),
            ("uid={username},dc=x", "{dn}{ad_user}", Some("uid={dn}{ad_user},dc=x")),
            ("{username}", r"CORP\ann", Some(r"CORP\ann")),
            ("{username}", "uid=ann,dc=x", Some("uid=ann,dc=x")),
            ("{ad_user}@{ad_domain}.example", r"corp\ann", Some("ann@corp.example")),
            ("{ad_user}@corp.example", "ann", None),
            ("{username}@corp.example", "uid=eve,dc=x,o=", None),
        ] {
            assert_eq!(bind_name(pattern, name).as_deref(), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn a_filter_has_names_as_text() {
        assert_eq!(filter("(mail={ad_user}@x)", r"c\a*)", "").unwrap(), r"(mail=a\2a\29@x)");
    }
}
