//! The broker's own users at one moment: those of the configuration, the stored ones, and the built-in guest.

use super::{
    ADMINISTRATOR, AdministeredState, AnnotationKey, Holder, Login, Settings, TopicPermission, UserId,
};
use fairlead_auth::rights::Rights;
use fairlead_auth::{GUEST, PasswordHash, Secret, folded_name};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The prefix of the topics in which the nodes record the users of their files.
pub(crate) const LISTED_USERS: &str = "listed users/";
/// Precedes the record of a name that has left the file.
pub(crate) const LEFT: &str = "left ";

/// Where a node records a user of its file.
pub(crate) fn record_key(node: &str, user: &str) -> AnnotationKey {
    AnnotationKey { topic: format!("{LISTED_USERS}{node}/").into(), vhost: Arc::default(), name: user.into() }
}

/// The patterns for configure, write and read, and the topic permissions.
pub(crate) type RightsText = ([String; 3], Vec<TopicPermission>);

/// A view of two immutable snapshots. The configuration takes precedence, and a missing entry grants nothing.
#[derive(Clone, Copy)]
pub(crate) struct Directory<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) state: &'a AdministeredState,
}

/// A user of the broker.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) id: UserId,
    pub(crate) tags: &'a [String],
    /// Whether it may do everything in each virtual host for which it has no entry.
    pub(crate) is_unrestricted: bool,
    /// Whether its access follows from the configuration alone.
    pub(crate) is_self_contained: bool,
}

fn is_administrator(tags: &[String]) -> bool {
    tags.iter().any(|tag| tag == ADMINISTRATOR)
}

impl<'a> Directory<'a> {
    /// The user with this name. ANONYMOUS may log in as a guest that is not defined anywhere.
    pub(crate) fn member(self, name: &str) -> Option<Member<'a>> {
        let authentication = &self.settings.authentication;
        if let Some(user) = authentication.users.get(name) {
            let has_key = self.settings.access.permissions.contains_key(name);
            let is_unrestricted = !has_key && (name == GUEST || is_administrator(&user.tags));
            let is_self_contained = has_key || is_unrestricted;
            let id = self.configured_id(name);
            return Some(Member { id, tags: &user.tags, is_unrestricted, is_self_contained });
        }
        let guest = Member { id: 0, tags: &[], is_unrestricted: name == GUEST, is_self_contained: false };
        match self.state.user(self.settings, name) {
            Some(user) => {
                let is_unrestricted = guest.is_unrestricted && !user.restricted;
                Some(Member { id: user.id, tags: &user.tags, is_unrestricted, ..guest })
            }
            None => (name == GUEST && authentication.anonymous && !authentication.anonymous_needs_guest)
                .then_some(guest),
        }
    }

    pub(crate) fn configured_id(self, name: &str) -> UserId {
        self.state.users.get(name).filter(|it| it.is_mark()).map_or(0, |mark| mark.id)
    }

    /// Whether a name has just returned to the file, so that what is stored for it may still be another user's.
    fn has_returned(self, name: &str) -> bool {
        let file = &self.settings.authentication;
        file.users.contains_key(name)
            && self
                .state
                .annotations
                .get(&record_key(&file.node, name))
                .is_some_and(|it| it.starts_with(LEFT))
    }

    /// Whether the configuration has a topic permission for the same exchange as a stored one.
    pub(crate) fn hides_topic(self, stored: &TopicPermission) -> bool {
        let is_same = |it: &TopicPermission| {
            (&it.user, &it.vhost, &it.exchange) == (&stored.user, &stored.vhost, &stored.exchange)
        };
        self.settings.authentication.users.contains_key(&stored.user)
            && self.settings.access.topics.iter().any(is_same)
    }

    /// The names with a stored user, permission or topic permission that the configuration hides.
    pub(crate) fn hidden_names(self) -> BTreeSet<String> {
        let users = self.state.users.keys().map(|name| &**name).filter(|name| self.is_hidden(name));
        let permitted = self.state.permissions.keys().map(|(_, user)| &**user);
        let permitted = permitted.filter(|user| self.settings.access.permissions.contains_key(*user));
        let topics =
            self.state.topics.values().flatten().filter(|it| self.hides_topic(it)).map(|it| &*it.user);
        users.chain(permitted).chain(topics).map(str::to_owned).collect()
    }

    /// Whether the configuration hides a stored user or the built-in guest.
    pub(crate) fn is_hidden(self, name: &str) -> bool {
        let is_configured = self.settings.authentication.users.contains_key(name);
        let stored = self.state.users.get(name).filter(|user| !user.is_mark());
        stored.is_some_and(|user| is_configured || !user.exists(self.settings))
    }

    /// The user that has logged in, unless it was deleted. A later user of the same name is another one.
    pub(crate) fn member_of(self, login: &Login) -> Option<Member<'a>> {
        let is_doubtful = login.is_stored && self.has_returned(&login.name);
        self.member(&login.name).filter(|member| Some(member.id) == login.id && !is_doubtful)
    }

    /// Whether the configuration or an administrator has defined this user.
    pub(crate) fn has_user(self, name: &str) -> bool {
        self.settings.authentication.users.contains_key(name)
            || self.state.user(self.settings, name).is_some()
    }

    pub(crate) fn is_unrestricted(self, name: &str) -> bool {
        self.member(name).is_some_and(|member| member.is_unrestricted)
    }

    /// Whether the only user is the built-in guest with its default password.
    pub(crate) fn has_only_default_guest(self) -> bool {
        self.settings.authentication.users.is_empty()
            && self.state.users.size() == 1
            && self.state.user(self.settings, GUEST).is_some_and(|guest| guest.built_in)
    }

    /// Whether this user has the tag `administrator`, and no other user could take its place. One without a password
    /// cannot replace one that has a password.
    pub(crate) fn is_last_administrator(self, name: &str) -> bool {
        let configured = &self.settings.authentication.users;
        let rank = |name: &str| {
            self.member(name).filter(|member| is_administrator(member.tags))?;
            Some(match configured.get(name) {
                Some(user) => user.secret != Secret::Hash(PasswordHash::OF_NOTHING),
                None => self.state.users.get(name).is_some_and(|user| user.has_password()),
            })
        };
        let mut names = configured.keys().map(String::as_str).chain(self.state.users.keys().map(|it| &**it));
        let own = rank(name);
        own.is_some() && !names.any(|other| other != name && rank(other) >= own)
    }

    /// The patterns of a user's permission entry for a virtual host.
    pub(crate) fn entry(self, user: &Arc<str>, vhost: &Arc<str>) -> Option<[&'a str; 3]> {
        match self.settings.access.permissions.get(&**user) {
            Some(of_file) => {
                of_file.iter().find(|it| it.vhost == **vhost).map(|it| [&*it.configure, &it.write, &it.read])
            }
            None => {
                let stored = self.state.permissions.get(&(Arc::clone(vhost), Arc::clone(user)));
                stored.map(|it| [&*it.configure, &it.write, &it.read])
            }
        }
    }

    /// `None` if the user may not use the virtual host.
    pub(crate) fn rights_text(self, login: &Login, vhost: &Arc<str>) -> Option<RightsText> {
        let (member, user) = (self.member_of(login)?, &login.name);
        if !member.is_self_contained && self.has_returned(user) {
            return None;
        }
        let patterns = self.entry(user, vhost).or(member.is_unrestricted.then_some(Rights::EVERYTHING))?;
        let of_file =
            self.settings.access.topics.iter().filter(|it| it.user == **user && it.vhost == **vhost);
        let stored = self.state.topics.get(&(Arc::clone(vhost), Arc::clone(user)));
        Some((patterns.map(str::to_owned), of_file.chain(stored.into_iter().flatten()).cloned().collect()))
    }

    /// The user whose limits apply to every spelling of a name.
    pub(crate) fn holder_of_any_spelling(self, name: &str) -> Arc<str> {
        let folded = folded_name(name);
        let limited = self.settings.access.limits.keys().chain(self.state.limits.keys());
        let mut users = limited.filter(|(holder, _)| matches!(holder, Holder::User(_))).map(|it| it.0.name());
        users.find(|user| folded_name(user) == folded).cloned().unwrap_or_else(|| folded.into())
    }
}
