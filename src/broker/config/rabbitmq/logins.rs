//! The keys for users, mechanisms and definitions.

use super::draft::{Draft, flag, list};
use std::path::Path;

pub(super) fn translate(draft: &mut Draft) {
    draft.preset("authentication.plain_without_tls", true);
    draft.preset("bridges.outlive_logins", true);
    draft.preset("management.trust_loopback", false);
    draft.map("loopback_users", "authentication.guest_from_anywhere", "none", |it| {
        (it == "none").then_some(true)
    });
    draft.map("loopback_users.guest", "authentication.guest_from_anywhere", "true or false", |it| {
        flag(it).map(|it| !it)
    });
    mechanisms(draft);
    draft.map("definitions.skip_if_unchanged", "skip_unchanged_definitions", "true or false", flag);
    let keys = ["management.load_definitions", "definitions.local.path", "load_definitions"];
    let files: Vec<_> = keys.into_iter().filter_map(|key| draft.take(key)).collect();
    match files.last() {
        Some(file) => {
            for other in files.iter().filter(|other| other.value != file.value) {
                draft.refuse(other, format!("differs from {}, expected one file of definitions", file.key));
            }
            if Path::new(&file.value).is_dir() {
                draft.refuse(file, "a directory, expected one file with all definitions");
            }
            draft.set_from_all("definitions", file.value.as_str(), &files);
            for setting in
                ["default_user_tags.", "default_permissions."].map(|it| draft.take_all(it)).concat()
            {
                draft.ignore(&setting, BESIDE_DEFINITIONS);
            }
            for setting in
                ["default_user", "default_pass", "default_vhost"].map(|it| draft.take(it)).iter().flatten()
            {
                draft.ignore(setting, BESIDE_DEFINITIONS);
            }
        }
        None => first_user(draft),
    }
}

const BESIDE_DEFINITIONS: &str = "as in RabbitMQ, there is no default user if definitions are loaded";

fn mechanisms(draft: &mut Draft) {
    let (anonymous, given): (Vec<_>, Vec<_>) =
        draft.take_all("auth_mechanisms.").into_iter().partition(|it| it.value == "ANONYMOUS");
    match (given.first(), anonymous.first()) {
        (Some(_), _) => draft.set_from_all(
            "authentication.mechanisms",
            list(given.iter().map(|it| it.value.as_str())),
            &given,
        ),
        (None, Some(only)) => {
            return draft.refuse(only, "ANONYMOUS is the only mechanism, expected one with a login");
        }
        (None, None) => draft.preset("authentication.mechanisms", list(["PLAIN", "AMQPLAIN"])),
    }
    anonymous.iter().for_each(|it| draft.ignore(it, "ANONYMOUS is not offered, so clients have to log in"));
}

fn first_user(draft: &mut Draft) {
    for (key, field) in [("default_user", "name"), ("default_pass", "password")] {
        draft.preset(&format!("first_user.{field}"), "guest");
        draft.copy(key, &format!("first_user.{field}"));
    }
    draft.copy("default_vhost", "first_user.vhost");
    refuse_swapped_permissions(draft);
    for right in ["configure", "write", "read"] {
        draft.copy(&format!("default_permissions.{right}"), &format!("first_user.{right}"));
    }
    let given = draft.take_all("default_user_tags.");
    let mut tags = Vec::new();
    for setting in &given {
        match flag(&setting.value) {
            Some(true) => tags.push(&setting.key["default_user_tags.".len()..]),
            Some(false) => {}
            None => draft.refuse(setting, "invalid value, expected true or false"),
        }
    }
    draft.set_from_all("first_user.tags", list(tags), &given);
}

/// RabbitMQ applies the pattern for reading to writing, and the reverse. Either choice could grant access that the
/// administrator does not expect.
fn refuse_swapped_permissions(draft: &mut Draft) {
    let [read, write] = ["default_permissions.read", "default_permissions.write"]
        .map(|key| draft.peek(key).find(|it| it.key == key && it.value != ".*").cloned());
    if read.as_ref().map(|it| &it.value) != write.as_ref().map(|it| &it.value)
        && let Some(setting) = read.or(write)
    {
        let reason = "RabbitMQ swaps the patterns for read and write, expected the same for both; \
                      a definitions file can give the user different ones";
        draft.refuse(&setting, reason);
    }
}
