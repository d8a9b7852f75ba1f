//! Translates RabbitMQ's configuration into Fairlead's. Each key takes effect, is harmless to ignore, or is refused.
//!
//! The result is a tree whose values have the places of RabbitMQ's keys, so that the usual checks name those lines.
//!
//! - `conf`: reads the lines of `rabbitmq.conf`.
//! - `environment`: finds the files, variables and data directory of a container.
//! - `erlang`: reads the settings among Erlang's arguments.
//! - `draft`: the translation in progress.
//! - `backends`, `broker`, `listeners`, `logins`, `protocols`: the keys that take effect.
//! - `unused`: all other keys.
//! - `render`: writes the result as YAML.

mod backends;
mod broker;
mod conf;
mod draft;
mod environment;
mod erlang;
mod listeners;
mod logins;
mod protocols;
mod render;
mod unused;

use super::yaml::node::{Node, Value};
use super::{ConfigError, Overrides, Problem};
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

    /// The values, for a broker that gets definitions from elsewhere. It has no default user then.
    pub(super) fn tree_beside_definitions(&self) -> Node {
        let mut tree = self.tree.clone();
        if let Value::Map(entries) = &mut tree.value {
            entries.retain(|entry| entry.key != "first_user");
        }
        tree
    }

    /// The text of a `broker.yaml`, with comments about the keys that it leaves out.
    pub fn to_yaml(&self) -> String {
        render::document(self)
    }
}

fn translate(mut draft: Draft, ports: listeners::Ports) -> Translation {
    // This comes first, because it compares its keys with others that have not been taken yet.
    let other_tls = protocols::translate(&mut draft, ports);
    listeners::translate(&mut draft, ports, other_tls.as_ref());
    logins::translate(&mut draft);
    backends::translate(&mut draft);
    broker::translate(&mut draft);
    draft.finish()
}
