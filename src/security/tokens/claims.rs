//! Finds the user and the scopes in the claims of a token.

use crate::issuer::Issuer;
use fairlead_auth::variables::level;
use serde_json::Value;

/// The longest claim that a variable stands for, in bytes.
const MAX_VARIABLE_BYTES: usize = 255;

/// The values at a path such as `realm_access.roles`. Lists on the way are searched item by item.
fn at_path<'c>(claims: &'c Value, path: &str, found: &mut Vec<&'c Value>) {
    if let Value::Array(items) = claims {
        return items.iter().for_each(|item| at_path(item, path, found));
    }
    if let Some(value) = claims.get(path) {
        return found.push(value);
    }
    // Names have dots too, as URLs and client ids do. The longest one wins.
    let mut splits =
        path.rmatch_indices('.').map(|(dot, _)| (path[..dot].trim_end_matches("[]"), &path[dot + 1..]));
    if let Some((inner, rest)) = splits.find_map(|(name, rest)| Some((claims.get(name)?, rest))) {
        at_path(inner, rest, found);
    }
}

fn values<'c>(claims: &'c Value, paths: &[String]) -> Vec<&'c Value> {
    let mut found = Vec::new();
    paths.iter().for_each(|path| at_path(claims, path, &mut found));
    found
}

pub(crate) fn user<'c>(claims: &'c Value, issuer: &Issuer) -> Option<&'c str> {
    values(claims, &issuer.user_claims).into_iter().find_map(Value::as_str)
}

/// The scopes that are meant for the broker, without their prefix and with aliases and variables replaced.
pub(crate) fn scopes(claims: &Value, issuer: &Issuer) -> Vec<String> {
    let mut given: Vec<&str> = Vec::new();
    for value in values(claims, &issuer.scope_claims) {
        given.extend(value.as_str().into_iter().flat_map(|text| text.split(' ')));
        given.extend(value.as_array().into_iter().flatten().filter_map(Value::as_str));
    }
    let prefix = issuer.scope_prefix.as_str();
    let direct = given.iter().filter_map(|scope| scope.strip_prefix(prefix));
    let aliases = issuer.scope_aliases.iter().filter(|(alias, _)| given.contains(&alias.as_str()));
    let aliased =
        aliases.flat_map(|(_, scopes)| scopes).map(|scope| scope.strip_prefix(prefix).unwrap_or(scope));
    direct
        .chain(aliased)
        .filter(|scope| !scope.is_empty())
        .filter_map(|scope| with_variables(scope, claims))
        .collect()
}

/// Replaces each `{CLAIM}` in the patterns of a permission. The value is percent-encoded, so that it is matched as plain text.
/// In a routing key it is one level, and the result is `None` if it cannot be.
fn with_variables(scope: &str, claims: &Value) -> Option<String> {
    let Some((right, mut rest)) = scope.split_once(':').filter(|(right, _)| *right != "tag") else {
        return Some(scope.to_owned());
    };
    let mut result = format!("{right}:");
    while let Some((before, after)) = rest.split_once('{') {
        result += before;
        // The broker replaces `{vhost}` for each virtual host.
        let variable = after.split_once('}').filter(|(name, _)| *name != "vhost");
        let value = variable.and_then(|(name, behind)| Some((claims.get(name)?.as_str()?, behind)));
        match value.filter(|(value, _)| (1..=MAX_VARIABLE_BYTES).contains(&value.len())) {
            Some((value, behind)) => {
                let is_in_key = result.matches('/').count() >= 2;
                let value = if is_in_key { level(value)? } else { value.to_owned() };
                result +=
                    &value.replace('%', "%25").replace('*', "%2A").replace('/', "%2F").replace('{', "%7B");
                rest = behind;
            }
            None => {
                result.push('{');
                rest = after;
            }
        }
    }
    Some(result + rest)
}
