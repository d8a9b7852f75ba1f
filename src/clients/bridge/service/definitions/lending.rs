//! Keeps one user from using or reading the access that another user has stored in a definition.

use crate::definition::secrets::{self, Secrets};
use crate::service::owner::Owner;
use serde_json::Value as Json;

/// The entry among the stored secrets that names the user who gave all of them. No secret has this scope.
const AUTHOR: &str = "author";
/// The keys of an upstream that decide what its owner's rights are used for.
const GUARDED_KEYS: [&str; 3] = ["queue", "exchange", "trust-user-id"];

fn author_entry(user: &Owner) -> Option<String> {
    user.name().and_then(|_| serde_json::to_string(user).ok())
}

/// Whether `user` gave all of these secrets. Owning the definition is not enough, because an administrator can take
/// it over with its secrets masked.
pub(super) fn is_author(user: &Owner, secrets: &Secrets) -> bool {
    author_entry(user).is_some_and(|entry| secrets.get(AUTHOR) == Some(&entry))
}

/// Masks the secrets in a definition from `user`, and returns them with their author. Secrets that are masked already
/// are taken from `stored`, if the user `may_keep` them.
pub(super) fn extract(
    value: &mut Json,
    stored: &Secrets,
    user: &Owner,
    may_keep: bool,
) -> Result<Secrets, String> {
    let gives_all = secrets::extract(&mut value.clone(), &Secrets::new()).is_ok();
    if !gives_all && !may_keep {
        return Err(
            "a password or key is masked, and the stored one belongs to another user; expected the real one"
                .to_owned(),
        );
    }
    let mut found = secrets::extract(value, stored)?;
    let author = if gives_all || is_author(user, stored) {
        author_entry(user).filter(|_| !found.is_empty())
    } else {
        // If the secrets come from two users, neither may read them.
        stored.get(AUTHOR).filter(|_| are_equal(stored, &found)).cloned()
    };
    found.extend(author.map(|author| (AUTHOR.to_owned(), author)));
    Ok(found)
}

/// Whether the secrets are equal, regardless of their authors.
pub(super) fn are_equal(first: &Secrets, second: &Secrets) -> bool {
    let is_secret = |(scope, _): &(&String, &String)| *scope != AUTHOR;
    first.iter().filter(is_secret).eq(second.iter().filter(is_secret))
}

/// Checks a member of a set whose creator is neither the owner of `upstream` nor an administrator.
pub(super) fn check_foreign_member(upstream: &str, member: &Json) -> Result<(), String> {
    GUARDED_KEYS.iter().find(|key| member.get(key).is_some()).map_or(Ok(()), |key| {
        Err(format!(
            "the set overrides the key {key} of upstream '{upstream:.255}', which only the upstream's owner or an \
             administrator may do"
        ))
    })
}
