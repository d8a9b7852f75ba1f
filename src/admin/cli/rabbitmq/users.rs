//! The commands for users, their permissions and their limits.

use super::call::{Call, json};
use super::output::print;
use super::{Command, Exit, Failure, IfMissing, Outcome};
use fairlead_engine::auth::PasswordHash;
use serde_json::{Value, json};

pub(super) const COMMANDS: &[Command] = &[
    ("add_user USER [PASSWORD] [--pre-hashed-password]", add_user),
    ("authenticate_user USER [PASSWORD]", authenticate_user),
    ("change_password USER [PASSWORD]", |call| {
        change(call, "Changing password", "", &json!({"password": password(call)?}))
    }),
    ("clear_password USER", |call| change(call, "Clearing password", "", &json!({"password": ""}))),
    ("clear_permissions USER", clear_permissions),
    ("clear_topic_permissions USER [EXCHANGE]", clear_topic_permissions),
    ("clear_user_limits USER LIMIT", clear_user_limits),
    ("delete_user USER", delete_user),
    ("eval EXPRESSION", eval),
    ("hash_password [PASSWORD]", hash_password),
    ("list_user_limits [--user=USER]", list_user_limits),
    ("set_permissions USER CONFIGURE WRITE READ", set_permissions),
    ("set_permissions_globally USER CONFIGURE WRITE READ", set_permissions_globally),
    ("set_topic_permissions USER EXCHANGE WRITE READ", set_topic_permissions),
    ("set_user_limits USER JSON", set_user_limits),
    ("set_user_tags USER [TAG...]", set_user_tags),
];

fn password(call: &Call<'_>) -> Outcome<String> {
    password_at(call, 1)
}

/// The word at an index, or else a line of the standard input.
fn password_at(call: &Call<'_>, index: usize) -> Outcome<String> {
    if let Some(given) = call.arguments.words.get(index) {
        return Ok(given.clone());
    }
    match std::io::stdin().lines().next() {
        Some(Ok(line)) if !line.trim().is_empty() => Ok(line.trim().to_owned()),
        _ => Err(Exit::Usage.because("no password, expected one as an argument or on the standard input")),
    }
}

/// The API would create a user that does not exist.
fn require_user(call: &Call<'_>) -> Outcome {
    call.get(&["users", call.word(0)]).if_missing(Exit::NoUser).map(drop)
}

fn add_user(call: &Call<'_>) -> Outcome {
    let (user, password) = (call.word(0), password(call)?);
    call.output.banner(&format!("Adding user \"{user}\" ..."))?;
    if call.get(&["users", user]).optional()?.is_some() {
        return Err(Exit::Software.because(format!("User \"{user}\" already exists")));
    }
    let field = if call.arguments.has("pre-hashed-password") { "password_hash" } else { "password" };
    call.put(&["users", user], &json!({field: password, "tags": []}))?;
    call.output
        .message("Done. The user can connect once `rabbitmqctl set_permissions` has given it a virtual host.")
}

fn authenticate_user(call: &Call<'_>) -> Outcome {
    let (user, password) = (call.word(0), password(call)?);
    call.output.banner(&format!("Authenticating user \"{user}\" ..."))?;
    if is_password(call, user, &password)? {
        call.output.message("Success")
    } else {
        Err(Exit::Data.because(format!("failed to authenticate user \"{user}\"")))
    }
}

fn is_password(call: &Call<'_>, user: &str, password: &str) -> Outcome<bool> {
    if user.contains(':') {
        return Err(Exit::Data.because("a name with a colon cannot be checked"));
    }
    match call.api()?.as_user(user, password).get("whoami").map_err(Failure::from) {
        // The status 403 means that the password is right, but that the user has no tag for the API.
        Ok(_) | Err(Failure { status: Some(403), .. }) => Ok(true),
        Err(Failure { status: Some(401), .. }) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Knows only the expression with which Puppet checks a password. Puppet looks for the word `refused`.
fn eval(call: &Call<'_>) -> Outcome {
    let (user, password) = login_check(call.word(0)).ok_or_else(|| {
        Exit::Usage.because(
            "Fairlead cannot evaluate Erlang, expected only rabbit_access_control:check_user_pass_login; \
             use `fairlead ctl status` or `fairlead ctl doctor`",
        )
    })?;
    print(if is_password(call, &user, &password)? {
        "{ok,user}"
    } else {
        "{refused,\"invalid credentials\"}"
    })
}

/// The user and the password in `rabbit_access_control:check_user_pass_login(list_to_binary("USER"), ...).`
fn login_check(expression: &str) -> Option<(String, String)> {
    let rest =
        expression.trim().strip_prefix("rabbit_access_control:check_user_pass_login(list_to_binary(\"")?;
    let (user, rest) = rest.strip_suffix("\")).")?.split_once("\"),")?;
    let password = rest.trim_start().strip_prefix("list_to_binary(\"")?;
    // Puppet escapes only quotes.
    Some((user.to_owned(), password.replace("\\\"", "\"")))
}

fn hash_password(call: &Call<'_>) -> Outcome {
    let password = password_at(call, 0)?;
    let salt =
        getrandom::u32().map_err(|error| Exit::Software.because(format!("no random salt: {error}")))?;
    call.output.banner("Will hash the password")?;
    call.output.value(&PasswordHash::new(salt.to_le_bytes(), password.as_bytes()).to_string())
}

fn change(call: &Call<'_>, action: &str, detail: &str, fields: &Value) -> Outcome {
    call.output.banner(&format!("{action} for user \"{}\"{detail} ...", call.word(0)))?;
    require_user(call)?;
    call.put(&["users", call.word(0)], fields)?;
    call.output.done()
}

fn set_user_tags(call: &Call<'_>) -> Outcome {
    let tags = &call.arguments.words[1..];
    change(call, "Setting tags", &format!(" to [{}]", tags.join(", ")), &json!({"tags": tags}))
}

fn delete_user(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Deleting user \"{}\" ...", call.word(0)))?;
    call.delete(&["users", call.word(0)]).optional()?;
    call.output.done()
}

fn put_permissions(call: &Call<'_>, vhost: &str) -> Outcome {
    let patterns = json!({"configure": call.word(1), "write": call.word(2), "read": call.word(3)});
    call.put(&["permissions", vhost, call.word(0)], &patterns)
}

/// Prints the banner of a change in a virtual host, and checks that the user and the virtual host exist.
fn begin_change(call: &Call<'_>, action: &str) -> Outcome {
    call.output.banner(&format!(
        "{action} for user \"{}\" in vhost \"{}\" ...",
        call.word(0),
        call.vhost()
    ))?;
    require_user(call)?;
    call.get(&["vhosts", call.vhost()]).map(drop)
}

fn set_permissions(call: &Call<'_>) -> Outcome {
    begin_change(call, "Setting permissions")?;
    put_permissions(call, call.vhost())?;
    call.output.done()
}

fn set_permissions_globally(call: &Call<'_>) -> Outcome {
    call.output
        .banner(&format!("Setting permissions for user \"{}\" in all virtual hosts ...", call.word(0)))?;
    require_user(call)?;
    call.list(&["vhosts"])?
        .iter()
        .filter_map(|it| it["name"].as_str())
        .try_for_each(|vhost| put_permissions(call, vhost))?;
    call.output.done()
}

fn clear_permissions(call: &Call<'_>) -> Outcome {
    begin_change(call, "Clearing permissions")?;
    if call.get(&["users", call.word(0)])?["unrestricted"] == true {
        return Err(Exit::Unavailable.because(
            "this user has all permissions without an entry; set empty patterns, or delete the user",
        ));
    }
    call.delete(&["permissions", call.vhost(), call.word(0)]).optional()?;
    call.output.done()
}

fn set_topic_permissions(call: &Call<'_>) -> Outcome {
    begin_change(call, &format!("Setting topic permissions on \"{}\"", call.word(1)))?;
    let patterns = json!({"exchange": call.word(1), "write": call.word(2), "read": call.word(3)});
    call.put(&["topic-permissions", call.vhost(), call.word(0)], &patterns)?;
    call.output.done()
}

fn clear_topic_permissions(call: &Call<'_>) -> Outcome {
    let exchange = call.arguments.words.get(1).map(String::as_str);
    begin_change(
        call,
        &format!(
            "Clearing topic permissions{}",
            exchange.map(|it| format!(" on \"{it}\"")).unwrap_or_default()
        ),
    )?;
    call.delete(&[&["topic-permissions", call.vhost(), call.word(0)], exchange.as_slice()].concat())
        .optional()?;
    call.output.done()
}

fn set_user_limits(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!(
        "Setting user limits to \"{}\" for user \"{}\" ...",
        call.word(1),
        call.word(0)
    ))?;
    let Value::Object(limits) = json(call.word(1))? else {
        return Err(Exit::Data.because("expected a JSON object"));
    };
    require_user(call)?;
    limits.iter().try_for_each(|(name, value)| {
        call.put(&["user-limits", call.word(0), name], &json!({"value": value}))
    })?;
    call.output.done()
}

fn limits_of(call: &Call<'_>, user: &str) -> Outcome<serde_json::Map<String, Value>> {
    let entries = call.list(&["user-limits", user]).if_missing(Exit::NoUser)?;
    Ok(entries.first().and_then(|entry| entry["value"].as_object().cloned()).unwrap_or_default())
}

fn clear_user_limits(call: &Call<'_>) -> Outcome {
    let (user, limit) = (call.word(0), call.word(1));
    let which = if limit == "all" { "all limits".to_owned() } else { format!("\"{limit}\" limit") };
    call.output.banner(&format!("Clearing {which} for user \"{user}\" ..."))?;
    let names = if limit == "all" {
        limits_of(call, user)?.into_iter().map(|(name, _)| name).collect()
    } else {
        vec![limit.to_owned()]
    };
    require_user(call)?;
    names.iter().try_for_each(|name| call.delete(&["user-limits", user, name]))?;
    call.output.done()
}

fn list_user_limits(call: &Call<'_>) -> Outcome {
    let user = call.arguments.option("user").unwrap_or("guest");
    call.output.banner(&format!("Listing limits for user \"{user}\" ..."))?;
    match limits_of(call, user)? {
        limits if limits.is_empty() && call.output.is_json() => print("[]"),
        limits if limits.is_empty() => Ok(()),
        limits => call.output.value(&Value::Object(limits).to_string()),
    }
}
