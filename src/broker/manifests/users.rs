//! Converts users, and merges their permissions into them.

use super::conversion::{Cluster, Conversion, append};
use super::source::{Level, Outcome, Source, compact};
use serde_json::{Value, json};

pub(super) fn user(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let (cluster, metadata) = (conversion.take_cluster(source)?, source.metadata()?);
    let imported = source.text("spec.importCredentialsSecret.name")?;
    // RabbitMQ's operator copies the imported login into this Secret, which then has the current one.
    let generated = source
        .text("status.credentials.name")?
        .unwrap_or_else(|| format!("{}-user-credentials", source.name));
    let secret = match &imported {
        Some(imported) if conversion.secret(source, &generated, "username")?.is_none() => imported,
        _ => &generated,
    };
    let name = conversion.secret(source, secret, "username")?.or(source.text("status.username")?);
    let name = name.unwrap_or_else(|| default_name(source, &cluster));
    if conversion.find("User", &cluster, |it| it.spec["name"] == name).is_some() {
        return Err(format!("another User already declares the user '{name}'"));
    }
    let spec = json!({
        "name": name,
        "tags": source.texts("spec.tags")?,
        // Without this, a tenant's User would have full access to its virtual hosts, and any other would get a warning.
        "access": "None",
        "limits": compact(json!({
            "maxConnections": source.limit("spec.limits.connections")?,
            "maxChannels": source.limit("spec.limits.channels")?,
        })),
    });
    let binding = format!("{}-binding", source.name);
    let has_hash = conversion.secret(source, secret, "passwordHash")?.is_some();
    match conversion.secret(source, secret, "password")?.filter(|it| !it.is_empty() && !has_hash) {
        Some(password) => conversion.add_secret(source, &cluster, &binding, json!({ "password": password })),
        None => {
            let cause =
                if has_hash { "a User cannot have the passwordHash" } else { "the input lacks the password" };
            let text = format!(
                "{cause} of Secret '{secret}', so the user '{name}' gets a new password in Secret '{binding}'"
            );
            match imported {
                Some(_) => source.note(Level::Refused, format!("spec.importCredentialsSecret: {text}")),
                None => source.note(Level::Changed, text),
            }
        }
    }
    conversion.add("User", cluster, metadata, spec);
    Ok(())
}

/// RabbitMQ's operator generates unique names, so equally named Users of two namespaces must stay two users.
fn default_name(source: &Source, cluster: &Cluster) -> String {
    if source.namespace.is_empty() || source.namespace == cluster.namespace {
        source.name.clone()
    } else {
        format!("{}.{}", source.namespace, source.name)
    }
}

/// Adds the administrator that RabbitMQ's operator creates for each cluster, if the input has its name and password.
pub(super) fn default_user(
    source: &mut Source,
    conversion: &mut Conversion,
    (name, password): (Option<String>, Option<String>),
) -> Outcome {
    let (cluster, secret) =
        (conversion.cluster(&source.namespace, &source.name), format!("{}-default-user", source.name));
    let name = conversion.secret(source, &secret, "username")?.or(name);
    let password = conversion.secret(source, &secret, "password")?.or(password);
    let level = if name.is_some() || password.is_some() { Level::Refused } else { Level::Changed };
    let Some((name, password)) = name.zip(password) else {
        source
            .note(level, format!("there is no default user; to keep it, add Secret '{secret}' to the input"));
        return Ok(());
    };
    if name == "guest" {
        source.note(
            Level::Refused,
            "guest cannot log in from other pods without spec.config.authentication.guest_from_anywhere",
        );
    }
    let everything = json!({ "vhost": "/", "configure": ".*", "write": ".*", "read": ".*" });
    let spec = json!({ "name": name, "tags": ["administrator"], "permissions": [everything] });
    conversion.add_secret(source, &cluster, &format!("{secret}-binding"), json!({ "password": password }));
    conversion.add("User", cluster, source.metadata_named(&secret), spec);
    Ok(())
}

pub(super) fn permission(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let entry = patterns(source, &["configure", "write", "read"])?;
    let user = find_user(source, conversion)?;
    add_entry(&mut user["permissions"], entry)?;
    user["access"] = Value::Null;
    Ok(())
}

pub(super) fn topic_permission(source: &mut Source, conversion: &mut Conversion) -> Outcome {
    let mut entry = patterns(source, &["write", "read"])?;
    entry["exchange"] = source.required("spec.permissions.exchange")?.into();
    add_entry(&mut find_user(source, conversion)?["topicPermissions"], entry)
}

fn patterns(source: &mut Source, rights: &[&str]) -> Outcome<Value> {
    let mut entry = json!({ "vhost": source.required("spec.vhost")? });
    for right in rights {
        entry[right] = source.text(&format!("spec.permissions.{right}"))?.unwrap_or_default().into();
    }
    Ok(entry)
}

fn add_entry(list: &mut Value, entry: Value) -> Outcome {
    let conflicts =
        |it: &Value| it["vhost"] == entry["vhost"] && it["exchange"] == entry["exchange"] && *it != entry;
    if list.as_array().is_some_and(|entries| entries.iter().any(conflicts)) {
        return Err(format!("the user already has other patterns in the virtual host {}", entry["vhost"]));
    }
    append(list, entry);
    Ok(())
}

fn find_user<'a>(source: &mut Source, conversion: &'a mut Conversion) -> Outcome<&'a mut Value> {
    let cluster = conversion.take_cluster(source)?;
    match (source.text("spec.user")?, source.text("spec.userReference.name")?) {
        (Some(name), None) => conversion.find("User", &cluster, |it| it.spec["name"] == name).ok_or_else(|| {
            format!("permissions are a part of their User, expected the User and the Secret of '{name}' in the input")
        }),
        (None, Some(name)) => {
            let wanted = source.metadata_named(&name);
            let found = conversion.find("User", &cluster, |it| ["name", "namespace"].iter().all(|key| it.metadata[key] == wanted[key]));
            found.ok_or_else(|| format!("permissions are a part of their User, expected the User '{name}' in the input"))
        }
        _ => Err("expected exactly one of spec.user and spec.userReference".into()),
    }
}
