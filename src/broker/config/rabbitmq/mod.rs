//! Translates RabbitMQ's configuration into Fairlead's. Each key takes effect, is harmless to ignore, or is refused.
//!
//! The result is a tree whose values have the places of RabbitMQ's keys, so that the usual checks name those lines.
//!
//! - `conf`: reads the lines of `rabbitmq.conf`.
//! - `environment`: finds the files, variables and data directory of a container.
//! - `embedded`: the settings inside a RabbitmqCluster.
//! - `erlang`: reads the settings among Erlang's arguments.
//! - `draft`: the translation in progress.
//! - `backends`, `broker`, `listeners`, `logins`, `protocols`: the keys that take effect.
//! - `unused`: all other keys.
//! - `render`: writes the result as YAML.

mod backends;
mod broker;
mod conf;
mod draft;
mod embedded;
mod environment;
mod erlang;
mod listeners;
mod logins;
mod protocols;
mod render;
mod unused;

pub use embedded::Embedded;

use super::yaml::node::{Node, Value};
use super::{Config, ConfigError, Mechanism, Overrides, Problem};
use conf::Settings;
use draft::Draft;
use std::path::PathBuf;

/// RabbitMQ's configuration in Fairlead's terms.
#[derive(Clone, Debug)]
pub struct Translation {
    pub(super) tree: Node,
    /// The keys that have no effect, each with the reason why that is harmless.
    pub ignored: Vec<Problem>,
    /// The keys that Fairlead cannot honour.
    pub refused: Vec<Problem>,
    /// The file that gets the process id.
    pub pid_file: Option<PathBuf>,
}

impl Translation {
    /// Translates what `rabbitmq-server` would read in RabbitMQ's image.
    ///
    /// # Errors
    /// A file is malformed, a setting is refused, or the data directory is RabbitMQ's.
    pub fn of_container() -> Result<Translation, ConfigError> {
        let container = environment::read()?;
        let mut draft = Draft::new(container.settings);
        draft.preset("data_dir", container.data_dir.to_string_lossy().as_ref());
        draft.preset("bridges.start_imported", true);
        let translation = Translation { pid_file: container.pid_file, ..translate(draft, container.ports) };
        if translation.refused.is_empty() {
            Ok(translation)
        } else {
            Err(ConfigError { problems: translation.refused })
        }
    }

    /// Turns RabbitMQ 4's defaults for quorum queues on. The broker's own files can still turn them off.
    pub fn preset_quorum_defaults(&mut self) {
        let node = Node { place: draft::PRESET, value: true.into() };
        self.tree.set(&["declarations", "rabbitmq_4_quorum_defaults"], node);
    }

    /// Translates these files, or the `*.conf` files of these directories.
    ///
    /// # Errors
    /// A file is malformed, or has an invalid value.
    pub fn of_files(paths: &[PathBuf]) -> Result<Translation, ConfigError> {
        let mut settings = Settings::default();
        paths.iter().try_for_each(|path| settings.read_path(path))?;
        let ports = listeners::Ports {
            management: true,
            metrics: settings.has_prefix("prometheus."),
            mqtt: settings.has_prefix("mqtt.") || settings.has_prefix("web_mqtt."),
            stomp: settings.has_prefix("stomp.") || settings.has_prefix("web_stomp."),
            web_mqtt: settings.has_prefix("web_mqtt."),
            web_stomp: settings.has_prefix("web_stomp."),
        };
        let translation = translate(Draft::new(settings), ports);
        super::load(&Overrides { rabbitmq: Some(translation.clone()), ..Overrides::default() })?;
        Ok(translation)
    }

    /// The values, for a broker that also reads these files of its own. Definitions there replace the default user, and
    /// a list of users replaces it unless RabbitMQ's settings describe it.
    pub(super) fn tree_beside<'a>(&self, files: impl Iterator<Item = &'a Node> + Clone) -> Node {
        let has = |key, is_set: fn(&Value) -> bool| {
            files.clone().filter_map(|file| entry(file, key)).any(|it| is_set(&it.value))
        };
        let is_described = entry(&self.tree, "first_user").is_some_and(|user| {
            ["name", "password"].iter().filter_map(|key| entry(user, key)).any(|it| it.place != draft::PRESET)
        });
        let is_replaced = has("definitions", |it| matches!(it, Value::Text(file) if !file.is_empty()))
            || has("users", |_| true) && !has("first_user", |_| true) && !is_described;
        let mut tree = self.tree.clone();
        if let (Value::Map(entries), true) = (&mut tree.value, is_replaced) {
            entries.retain(|entry| entry.key != "first_user");
        }
        tree
    }

    /// Refuses the ignored keys that the broker's own settings have made relevant.
    pub(super) fn check_against(&self, config: &Config) -> Result<(), ConfigError> {
        let is_anonymous = config.authentication.mechanisms.contains(&Mechanism::Anonymous);
        match self.ignored.iter().find(|it| is_anonymous && it.key == "anonymous_login_user") {
            Some(ignored) => {
                let message =
                    "ANONYMOUS always logs a client in as guest, expected only one of them".to_owned();
                Err(Problem { message, ..ignored.clone() }.into())
            }
            None => Ok(()),
        }
    }

    /// The text of a `broker.yaml`, with comments about the keys that it leaves out.
    pub fn to_yaml(&self) -> String {
        render::document(self)
    }
}

fn entry<'a>(map: &'a Node, key: &str) -> Option<&'a Node> {
    let Value::Map(entries) = &map.value else { return None };
    entries.iter().find(|entry| entry.key == key).map(|entry| &entry.node)
}

fn translate(mut draft: Draft, ports: listeners::Ports) -> Translation {
    // These two come first, because they compare their keys with others that have not been taken yet.
    backends::translate(&mut draft);
    let other_tls = protocols::translate(&mut draft, ports);
    listeners::translate(&mut draft, ports, other_tls.as_ref());
    logins::translate(&mut draft);
    broker::translate(&mut draft);
    draft.finish()
}
