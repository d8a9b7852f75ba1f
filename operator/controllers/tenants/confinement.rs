//! What the resources of a tenant may name. A refusal never depends on other tenants, so it reveals nothing about them.
//!
//! `crd/tenant_fields.txt` says for each field of the CRDs why it is safe.

use crate::crd::{Access, Tenant, User};
use crate::error::Error;
use kube::ResourceExt;
use serde_json::Value;

/// The highest [`cost`] of a policy's pattern, or of all patterns of a user.
pub const MAX_COST: usize = 64 << 10;
const VARIABLES: [&str; 3] = ["{username}", "{vhost}", "{client_id}"];

fn refuse<T>(field: &str, value: &str, allowed: &str) -> Result<T, Error> {
    Err(Error::NotAllowed(format!("{field} is '{value}', but this tenant may use only {allowed}")))
}

pub fn check_vhost(tenant: &Tenant, field: &str, vhost: &str) -> Result<(), Error> {
    if tenant.has_vhost(vhost) {
        return Ok(());
    }
    refuse(field, vhost, &format!("'{}'", tenant.vhosts.join("' or '")))
}

/// The broker would match other patterns by backtracking, on the threads that serve all tenants.
pub fn check_pattern(field: &str, pattern: &str) -> Result<(), Error> {
    if regex_syntax::ast::parse::Parser::new().parse(pattern).is_ok() {
        return check_cost(field, cost(pattern));
    }
    Err(Error::NotAllowed(format!(
        "{field} is not a simple regular expression: a tenant cannot use look-around, back-references or \\Q"
    )))
}

/// Estimates the work of compiling a pattern, in bytes of plain text. The broker limits only the size of the result, and
/// compiles all patterns of a user during a login.
pub fn cost(pattern: &str) -> usize {
    let count = |parts: &[&str]| parts.iter().map(|part| pattern.matches(*part).count()).sum::<usize>();
    let ignores_case = pattern.split('?').skip(1).any(|rest| {
        rest.split_once([':', ')'])
            .is_some_and(|(flags, _)| flags.contains('i') && flags.chars().all(|it| "imsuxRU-".contains(it)))
    });
    // Ignoring case visits every character of a class, which can be all of Unicode.
    let folded = if ignores_case { count(&["[", "&&", "--", "~~", r"\p", r"\P"]) } else { 0 };
    pattern.len() + 256 * (count(&VARIABLES) + count(&[r"\w", r"\W", r"\p", r"\P"])) + 2048 * folded
}

fn check_cost(what: &str, cost: usize) -> Result<(), Error> {
    if cost <= MAX_COST {
        return Ok(());
    }
    Err(Error::NotAllowed(format!(
        "the cost of {what} is {cost}, but a tenant may use only {MAX_COST}: use less text, fewer variables and \\w, or no (?i)"
    )))
}

/// The broker replaces these variables of a permission by literal text.
fn without_variables(pattern: &str) -> String {
    VARIABLES.iter().fold(pattern.to_owned(), |text, it| text.replace(it, "a"))
}

/// The name of a tenant's user in the broker. A namespace contains neither `_` nor `:`, so no two share a name.
pub fn user_name(user: &User) -> Result<String, Error> {
    let namespace = user.namespace().unwrap_or_default();
    let (prefix, of_accounts) = (format!("{namespace}_"), format!("system:serviceaccount:{namespace}:"));
    match &user.spec.name {
        None => Ok(prefix + &user.name_any()),
        Some(name) if name.starts_with(&prefix) || name.starts_with(&of_accounts) => Ok(name.clone()),
        Some(name) => {
            refuse("spec.name", name, &format!("names that begin with '{prefix}' or '{of_accounts}'"))
        }
    }
}

pub fn check_user(tenant: &Tenant, User { spec, .. }: &User) -> Result<(), Error> {
    if spec.access == Some(Access::All) {
        return refuse("spec.access", "All", "its own virtual hosts: omit the field for full access to them");
    }
    // Even a policymaker can create bridges to the hosts of other tenants, and read global parameters.
    if let Some((index, tag)) = spec.tags.iter().enumerate().find(|(_, tag)| *tag != "management") {
        return refuse(&format!("spec.tags[{index}]"), tag, "'management'");
    }
    let names = spec.permissions.iter().flat_map(|it| [&it.configure, &it.write, &it.read]);
    let keys = spec.topic_permissions.iter().flatten().flat_map(|it| [&it.write, &it.read]);
    check_cost("this User's patterns", names.chain(keys).map(String::as_str).map(cost).sum())?;
    for (index, permission) in spec.permissions.iter().enumerate() {
        check_vhost(tenant, &format!("spec.permissions[{index}].vhost"), &permission.vhost)?;
        for (right, pattern) in
            [("configure", &permission.configure), ("write", &permission.write), ("read", &permission.read)]
        {
            check_pattern(&format!("spec.permissions[{index}].{right}"), &without_variables(pattern))?;
        }
    }
    for (index, permission) in spec.topic_permissions.iter().flatten().enumerate() {
        check_vhost(tenant, &format!("spec.topicPermissions[{index}].vhost"), &permission.vhost)?;
        for (right, pattern) in [("write", &permission.write), ("read", &permission.read)] {
            check_pattern(&format!("spec.topicPermissions[{index}].{right}"), &without_variables(pattern))?;
        }
    }
    Ok(())
}

/// Checks a definition in the form of the HTTP API, so that the same rules apply to bridges whose resources are gone.
pub fn check_bridge(tenant: &Tenant, definition: &Value) -> Result<(), Error> {
    for end in ["from", "to"] {
        if let Some(vhost) = definition[end]["vhost"].as_str() {
            check_vhost(tenant, &format!("spec.{end}.vhost"), vhost)?;
        }
        let is_allowed = |url: &str| tenant.allowed_bridge_hosts.iter().any(|entry| allows(entry, url));
        let mut urls = definition[end]["remote"]["urls"].as_array().into_iter().flatten();
        if let Some(index) = urls.position(|url| !url.as_str().is_some_and(is_allowed)) {
            return Err(Error::NotAllowed(format!(
                "the host of spec.{end}.remote.urls[{index}] is not in this tenant's allowedBridgeHosts, which are [{}]",
                tenant.allowed_bridge_hosts.join(", ")
            )));
        }
    }
    // This would have the effect of the tag `impersonator`.
    if definition["trust_user_id"] == true && !definition["from"]["remote"].is_null() {
        return refuse("spec.trustUserId", "true", "the user ids of a local source");
    }
    Ok(())
}

/// Whether an entry of `allowedBridgeHosts` covers a URL.
fn allows(entry: &str, url: &str) -> bool {
    let (entry, url) = (entry.to_ascii_lowercase(), url.to_ascii_lowercase());
    let Some(((hosts, ports), (scheme, rest))) = entry.rsplit_once(':').zip(url.split_once("://")) else {
        return false;
    };
    let address = rest.split('/').next().unwrap_or_default();
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => (host, port),
        _ => (address, if scheme == "amqps" { "5671" } else { "5672" }),
    };
    // The broker could read any other character as the end of the host.
    let is_name = host.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it));
    (ports == "*" || ports == port)
        && hosts.strip_prefix('*').map_or(hosts == host, |suffix| is_name && host.ends_with(suffix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_patterns_of_a_user_or_a_policy_have_a_limited_cost() {
        let tenant: Tenant = serde_json::from_value(json!({ "namespaces": ["a"], "vhosts": ["a"] })).unwrap();
        for (pattern, entries, is_allowed) in [
            (r"^{username}\.s?items\.[a-z]\w+$".to_owned(), 100, true),
            (r"(?i)^[a-z]+$".to_owned(), 20, true),
            (r"(?si:[\s\S])".to_owned(), 40, false),
            ("{client_id}".repeat(370), 1, false),
            (r"\W".repeat(2000), 1, false),
            ("a".repeat(4096), 100, false),
        ] {
            let topics = vec![json!({ "vhost": "a", "exchange": "x", "write": pattern }); entries];
            let spec = json!({ "clusterRef": { "name": "broker" }, "topicPermissions": topics });
            let user = User::new("app", serde_json::from_value(spec).unwrap());
            assert_eq!(check_user(&tenant, &user).is_ok(), is_allowed, "{pattern}");
        }
        assert!(check_pattern("spec.pattern", &r"(?i)[\s\S]".repeat(40)).is_err());
    }

    #[test]
    fn an_entry_covers_only_its_own_hosts_and_ports() {
        for (entry, url, expected) in [
            ("MQ.example:5672", "amqp://mq.Example/a:1", true),
            ("mq.example:5672", "amqps://mq.example", false),
            ("mq.example:*", "amqp://mq.example:1", true),
            ("mq.example:*", "amqp://mq.example:1@other", false),
            ("*.example:5672", "amqp://a.b.example:5672/x", true),
            ("*.example:*", "amqp://badexample", false),
            ("*.example:*", "amqp://other/.example", false),
            ("*.example:*", "amqp://[::1].example", false),
            ("*.example:*", "amqp://other%00.example", false),
            ("[2001:db8::1]:5672", "amqp://[2001:db8::1]", true),
        ] {
            assert_eq!(allows(entry, url), expected, "{entry} for {url}");
        }
    }
}
