//! Finds the variables, files and data directory that `rabbitmq-server` would use in RabbitMQ's image.

use super::conf::{Setting, Settings, about_file, lines, read_text};
use super::erlang;
use super::listeners::Ports;
use crate::config::yaml::problem::{ConfigError, Place, Problem};
use fairlead_cli::rabbitmq::plugins;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// The variables that stand for keys, and take precedence over them.
const KEYS: [(&str, &str); 16] = [
    ("RABBITMQ_DEFAULT_USER", "default_user"),
    ("RABBITMQ_DEFAULT_PASS", "default_pass"),
    ("RABBITMQ_DEFAULT_VHOST", "default_vhost"),
    ("RABBITMQ_SSL_CACERTFILE", "ssl_options.cacertfile"),
    ("RABBITMQ_SSL_CERTFILE", "ssl_options.certfile"),
    ("RABBITMQ_SSL_KEYFILE", "ssl_options.keyfile"),
    ("RABBITMQ_SSL_VERIFY", "ssl_options.verify"),
    ("RABBITMQ_SSL_FAIL_IF_NO_PEER_CERT", "ssl_options.fail_if_no_peer_cert"),
    ("RABBITMQ_SSL_DEPTH", "ssl_options.depth"),
    ("RABBITMQ_MANAGEMENT_SSL_CACERTFILE", "management.ssl.cacertfile"),
    ("RABBITMQ_MANAGEMENT_SSL_CERTFILE", "management.ssl.certfile"),
    ("RABBITMQ_MANAGEMENT_SSL_KEYFILE", "management.ssl.keyfile"),
    ("RABBITMQ_MANAGEMENT_SSL_VERIFY", "management.ssl.verify"),
    ("RABBITMQ_MANAGEMENT_SSL_FAIL_IF_NO_PEER_CERT", "management.ssl.fail_if_no_peer_cert"),
    ("RABBITMQ_MANAGEMENT_SSL_DEPTH", "management.ssl.depth"),
    ("RABBITMQ_VM_MEMORY_HIGH_WATERMARK", "vm_memory_high_watermark.relative"),
];
/// The variables that name a file with the value of a key.
const SECRET_FILES: [(&str, &str); 2] =
    [("RABBITMQ_DEFAULT_USER_FILE", "default_user"), ("RABBITMQ_DEFAULT_PASS_FILE", "default_pass")];
const LOCAL_GUEST: &str = "loopback_users.guest";
/// The file with which the image opens `guest` to other machines.
const IMAGE_DEFAULTS: &str = "/10-defaults.conf";
/// Every data directory of RabbitMQ has one of these entries.
const RABBITMQ_DATA: [&str; 5] =
    ["cluster_nodes.config", "coordination", "msg_stores", "quorum", "schema.DAT"];

/// What a container is set up with.
pub(super) struct Container {
    pub(super) settings: Settings,
    pub(super) ports: Ports,
    pub(super) data_dir: PathBuf,
    pub(super) pid_file: Option<PathBuf>,
}

/// The environment, and below it the assignments in `rabbitmq-env.conf`.
struct Variables(HashMap<String, String>);

impl Variables {
    fn read() -> Result<Variables, Problem> {
        let mut variables = Variables(HashMap::new());
        let Some(file) = variables.file("RABBITMQ_CONF_ENV_FILE", "/etc/rabbitmq/rabbitmq-env.conf") else {
            return Ok(variables);
        };
        for (place, line) in lines(&file, &read_text(&file)?) {
            let assignment = line.trim_start_matches("export ").split_once('=').filter(|(name, value)| {
                name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
                    && !value.contains(['$', '`', ';', '#'])
            });
            let Some((name, value)) = assignment else {
                let message = "shell syntax is not supported, expected NAME=VALUE".to_owned();
                return Err(Problem { place, key: String::new(), message });
            };
            let name = format!("RABBITMQ_{}", name.trim_start_matches("RABBITMQ_"));
            variables.0.insert(name, value.trim_matches(['"', '\'']).to_owned());
        }
        Ok(variables)
    }

    /// An empty variable counts as not set, because Compose passes those that are undefined on its host as empty.
    fn get(&self, name: &str) -> Option<String> {
        // RabbitMQ also reads these without their prefix. Ignoring them would leave `guest` in the default user's place.
        let short = name
            .strip_prefix("RABBITMQ_")
            .filter(|it| ["DEFAULT_USER", "DEFAULT_PASS", "DEFAULT_VHOST"].contains(it));
        let values = [env::var(name).ok(), self.0.get(name).cloned(), short.and_then(|it| env::var(it).ok())];
        values.into_iter().flatten().find(|value| !value.is_empty())
    }

    /// The path in a variable, or else the default if that exists.
    fn file(&self, name: &str, default: &str) -> Option<PathBuf> {
        self.get(name)
            .map(PathBuf::from)
            .or_else(|| Some(PathBuf::from(default)).filter(|path| path.exists()))
    }
}

pub(super) fn read() -> Result<Container, ConfigError> {
    let variables = Variables::read()?;
    let mut settings = read_files(&variables)?;
    add_variables(&variables, &mut settings)?;
    refuse_bitnami_user(&variables, &settings)?;
    Ok(Container {
        settings,
        ports: ports(&variables)?,
        data_dir: data_dir(&variables)?,
        pid_file: variables.get("RABBITMQ_PID_FILE").map(PathBuf::from),
    })
}

fn read_files(variables: &Variables) -> Result<Settings, ConfigError> {
    let mut settings = Settings::default();
    let named = variables.get("RABBITMQ_CONFIG_FILE");
    let stem = named.as_deref().unwrap_or("/etc/rabbitmq/rabbitmq");
    let main = [".conf", ".config", ""]
        .iter()
        .map(|ending| PathBuf::from(format!("{stem}{ending}")))
        .find(|it| it.exists());
    let advanced = variables.file("RABBITMQ_ADVANCED_CONFIG_FILE", "/etc/rabbitmq/advanced.config");
    advanced.iter().filter(|file| file.exists()).try_for_each(|file| refuse_erlang_terms(file))?;
    match (main, named) {
        (Some(file), _) if file.extension().is_some_and(|ending| ending == "config") => {
            refuse_erlang_terms(&file)?
        }
        (Some(file), _) => settings.read_file(&file)?,
        // RabbitMQ would start with the user guest instead of the intended one.
        (None, Some(name)) => {
            return Err(
                about_file(name.as_ref(), "RABBITMQ_CONFIG_FILE names a file that does not exist").into()
            );
        }
        (None, None) => {}
    }
    if let Some(more) = variables.file("RABBITMQ_CONFIG_FILES", "/etc/rabbitmq/conf.d") {
        let local_guest = settings.0.get(LOCAL_GUEST).filter(|it| it.value == "true").cloned();
        settings.read_path(if more.ends_with("*.conf") { more.parent().unwrap_or(&more) } else { &more })?;
        // In RabbitMQ, the image's own file undoes this line of rabbitmq.conf.
        let is_of_image = |it: &&mut Setting| matches!(&it.place, Place::File { file, .. } if file.ends_with(IMAGE_DEFAULTS));
        if let Some((written, current)) = local_guest.zip(settings.0.get_mut(LOCAL_GUEST).filter(is_of_image))
        {
            *current = written;
        }
    }
    Ok(settings)
}

/// Bitnami's image has other variables for the default user. Ignoring them would leave `guest` in that user's place.
fn refuse_bitnami_user(variables: &Variables, settings: &Settings) -> Result<(), Problem> {
    // A file of variables is often shared with the applications, which use these names too.
    let keys = [
        "default_user",
        "default_pass",
        "load_definitions",
        "management.load_definitions",
        "definitions.local.path",
    ];
    let names = ["RABBITMQ_USERNAME", "RABBITMQ_PASSWORD"];
    match names.into_iter().find(|name| variables.get(name).is_some_and(|value| value != "guest")) {
        Some(name)
            if !keys.iter().any(|key| settings.0.contains_key(*key))
                && variables.get("FAIRLEAD_CONFIG").is_none() =>
        {
            Err(Problem {
                place: Place::Override(name),
                key: String::new(),
                message:
                    "a variable of Bitnami's image, expected RABBITMQ_DEFAULT_USER and RABBITMQ_DEFAULT_PASS"
                        .to_owned(),
            })
        }
        _ => Ok(()),
    }
}

/// Whether the code has the form `[{kernel,[...]}].`, which concerns only Erlang's runtime.
fn has_only_kernel_settings(code: &str) -> bool {
    let inner = code.strip_prefix("[{kernel,[").and_then(|rest| rest.strip_suffix("]}]."));
    let depth = |depth: usize, it: char| {
        if it == ']' { depth.checked_sub(1) } else { Some(depth + usize::from(it == '[')) }
    };
    inner.is_some_and(|inner| inner.chars().try_fold(0, depth) == Some(0))
}

fn refuse_erlang_terms(file: &Path) -> Result<(), Problem> {
    let text = read_text(file)?;
    let code: String =
        text.lines().flat_map(|line| line.split('%').next()).flat_map(str::split_whitespace).collect();
    if ["", "[].", "[{rabbit,[]}]."].contains(&code.as_str()) || has_only_kernel_settings(&code) {
        return Ok(());
    }
    Err(about_file(
        file,
        "settings in Erlang syntax are not supported, expected them in rabbitmq.conf or in FAIRLEAD_CONFIG",
    ))
}

fn add_variables(variables: &Variables, settings: &mut Settings) -> Result<(), Problem> {
    for name in
        ["RABBITMQ_SERVER_ERL_ARGS", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS"]
    {
        erlang::read(name, &variables.get(name).unwrap_or_default(), settings)?;
    }
    for (name, key) in SECRET_FILES {
        if let Some(file) = variables.get(name) {
            settings.set(key, read_text(file.as_ref())?.trim_end_matches('\n'), Place::Override(name));
        }
    }
    for (name, key) in KEYS {
        if let Some(value) = variables.get(name) {
            let is_size = key.starts_with("vm_memory") && !value.contains('.');
            settings.set(
                if is_size { "vm_memory_high_watermark.absolute" } else { key },
                &value,
                Place::Override(name),
            );
        }
    }
    let (address, port) = (variables.get("RABBITMQ_NODE_IP_ADDRESS"), variables.get("RABBITMQ_NODE_PORT"));
    if (address.is_some() || port.is_some()) && !settings.has_prefix("listeners.tcp") {
        let listener =
            format!("{}:{}", address.as_deref().unwrap_or("::"), port.as_deref().unwrap_or("5672"));
        settings.set(
            "listeners.tcp.default",
            &listener,
            Place::Override("RABBITMQ_NODE_IP_ADDRESS or RABBITMQ_NODE_PORT"),
        );
    }
    // In the images up to version 3.8, a certificate in a variable replaced the plain listeners.
    let (amqps, https) = ("RABBITMQ_SSL_CERTFILE", "RABBITMQ_MANAGEMENT_SSL_CERTFILE");
    if variables.get(amqps).is_some() && !settings.has_prefix("listeners.ssl") {
        settings.set("listeners.ssl.default", "5671", Place::Override(amqps));
        settings.set("listeners.tcp", "none", Place::Override(amqps));
    }
    if let Some(name) = [https, amqps].into_iter().find(|name| variables.get(name).is_some())
        && !settings.has_prefix("management.ssl.port")
    {
        settings.set("management.ssl.port", "15671", Place::Override(name));
    }
    Ok(())
}

fn ports(variables: &Variables) -> Result<Ports, Problem> {
    let file = variables.get("RABBITMQ_ENABLED_PLUGINS_FILE").map_or_else(plugins::file, PathBuf::from);
    let enabled = match variables.get("RABBITMQ_ENABLED_PLUGINS") {
        Some(names) => plugins::parse(&format!("[{names}].")),
        None if file.exists() => plugins::parse(&read_text(&file)?),
        None => Ok(plugins::defaults()),
    };
    let enabled = enabled.map_err(|message| about_file(&file, message))?;
    enabled.iter().try_for_each(|name| plugins::check(name)).map_err(|message| about_file(&file, message))?;
    Ok(Ports {
        management: plugins::have_management(&enabled),
        metrics: plugins::have_metrics(&enabled),
        mqtt: plugins::have_mqtt(&enabled),
        stomp: plugins::have_stomp(&enabled),
        web_mqtt: plugins::have_web_mqtt(&enabled),
        web_stomp: plugins::have_web_stomp(&enabled),
    })
}

/// A directory inside RabbitMQ's, so that it is on the same volume. A start beside RabbitMQ's data would look like the loss of all
/// queues.
fn data_dir(variables: &Variables) -> Result<PathBuf, Problem> {
    let given = variables.get("RABBITMQ_MNESIA_DIR").or_else(|| variables.get("RABBITMQ_MNESIA_BASE"));
    let base = PathBuf::from(given.as_deref().unwrap_or("/var/lib/rabbitmq/mnesia"));
    let mut names = fs::read_dir(&base)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.file_name().to_string_lossy().into_owned());
    match names
        .find(|name| name.contains('@') && base.join(name).is_dir() || RABBITMQ_DATA.contains(&name.as_str()))
    {
        None => Ok(base.join("fairlead")),
        Some(name) => Err(about_file(
            &base.join(name),
            "this is RabbitMQ's data, which Fairlead cannot read and has not changed; mount an empty volume, and move the queues \
             as docs/operating/migration.md describes",
        )),
    }
}
