//! Removes secrets from the parts of a support archive, in two passes.
//!
//! The first pass blanks the fields that can hold a secret. The second removes the secrets that it has found from all other
//! text, because a log line or a condition may quote them.

use regex::Regex;
use serde_json::Value;
use std::collections::BTreeSet;

const REMOVED: &str = "(removed)";
/// Fields with free-form content. An annotation can hold a copy of the whole manifest.
const FREE_FORM: [&str; 6] = ["annotations", "args", "command", "httpHeaders", "volumeAttributes", "options"];
/// The sections of `spec.config` that have no secrets. Any other is blanked, so a new or misspelt key is safe.
const PUBLIC_SECTIONS: &str = "amqp_1_0 authentication declarations journal limits listeners logging management memory \
    metrics mqtt policies timeouts topology";
/// A shorter secret would match unrelated text, and the gaps would reveal it.
const MIN_SECRET_BYTES: usize = 6;

pub(super) struct Redactor {
    secrets: BTreeSet<String>,
    sensitive_name: Regex,
    url_login: Regex,
    url_query: Regex,
}

impl Redactor {
    pub(super) fn new() -> Result<Redactor, regex::Error> {
        Ok(Redactor {
            secrets: BTreeSet::new(),
            // The hash of a configuration file would let a reader test guesses of a password in it.
            sensitive_name: Regex::new(
                r"(?i)(pass(word|wd|phrase)?(.?hash)?|pwd|sha256|secret|token|credentials?|authorization|(api|access|private|secret).?key)$",
            )?,
            url_login: Regex::new(r#"://[^\s"]*@"#)?,
            url_query: Regex::new(r#"(://[^\s"?]*\?)[^\s"\\]+"#)?,
        })
    }

    /// Adds a secret for the second pass.
    pub(super) fn remember(&mut self, secret: &str) {
        if secret.len() >= MIN_SECRET_BYTES && secret != REMOVED {
            let quoted = Value::from(secret).to_string();
            self.secrets.extend([secret.to_owned(), quoted[1..quoted.len() - 1].to_owned()]);
        }
    }

    /// The first pass.
    pub(super) fn blank_fields(&mut self, value: &mut Value) {
        self.visit("", value, false);
    }

    fn visit(&mut self, key: &str, value: &mut Value, is_hidden: bool) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.visit(key, item, is_hidden)),
            Value::Object(fields) if key == "env" && fields.contains_key("value") => {
                let name = fields.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
                self.visit(&name, &mut fields["value"], true);
            }
            Value::Object(fields) => {
                for (name, field) in fields {
                    let is_private = key == "config" && !PUBLIC_SECTIONS.split(' ').any(|it| it == name);
                    self.visit(name, field, is_hidden || is_private || FREE_FORM.contains(&name.as_str()));
                }
            }
            Value::String(_) | Value::Number(_) if self.sensitive_name.is_match(key) => {
                self.remember(&value.as_str().map_or_else(|| value.to_string(), str::to_owned));
                *value = REMOVED.into();
            }
            Value::String(_) | Value::Number(_) if is_hidden => *value = REMOVED.into(),
            _ => {}
        }
    }

    /// The second pass, which also removes the logins and queries of URLs.
    pub(super) fn scrub(&self, text: &str) -> String {
        // One secret may contain another.
        let mut secrets = Vec::from_iter(&self.secrets);
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        let text = secrets.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret, REMOVED));
        let text = self.url_login.replace_all(&text, format!("://{REMOVED}@"));
        self.url_query.replace_all(&text, format!("${{1}}{REMOVED}")).into_owned()
    }
}
