//! The configuration of the user that a new broker starts with.

use crate::config::yaml::section::Section;
use crate::config::yaml::values::{Secret, name, secret, text};

/// A user who is created once, and can then be changed like any other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstUser {
    name: String,
    password: Secret,
    tags: Vec<String>,
    vhost: String,
    /// The patterns for configure, write and read.
    patterns: [String; 3],
}

impl FirstUser {
    pub(in crate::config) fn read(section: &Section) -> Option<FirstUser> {
        let (tags, vhost) = (section.values("tags", name), section.required("vhost", name));
        let patterns = ["configure", "write", "read"]
            .map(|right| super::permissions::pattern(section, right, str::to_owned));
        let name = section.required("name", text);
        if name.is_empty() {
            if section.has_text("password") {
                section.fault("password", "set without first_user.name, expected both");
            }
            return None;
        }
        Some(FirstUser { name, password: section.required_secret("password", secret), tags, vhost, patterns })
    }

    /// The user's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The user, the virtual host and the permission, in the format of a definitions file.
    pub fn definitions(&self) -> String {
        let FirstUser { name, password, tags, vhost, patterns: [configure, write, read] } = self;
        let definitions = serde_json::json!({
            "vhosts": [{"name": vhost}],
            "users": [{"name": name, "password": password.reveal(), "tags": tags}],
            "permissions": [{"user": name, "vhost": vhost, "configure": configure, "write": write, "read": read}],
        });
        definitions.to_string()
    }
}
