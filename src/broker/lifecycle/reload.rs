//! Holds the active configuration, and reloads it on a signal or when one of its files changes. A new
//! configuration is accepted or rejected as a whole. Keys that need a restart keep their previous values.

use super::keys::{self, Keys, KeysError};
use super::service_manager::{self, Stage};
use super::translate;
use crate::config::{AT_RESTART, Config, ConfigError, FileVersion, Overrides, Sources, Stamp};
use crate::logging::Levels;
use crate::net::server::Service;
use fairlead_cluster::Node;
use fairlead_engine::SettingsError;
use fairlead_management::Trust;
use fairlead_management::configuration::{Configuration, File, Loaded, Refused};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::watch;

/// How often the files are checked. A change counts when two checks have found the same state, so that no
/// file is read while it is still being written.
pub const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The most changes that are logged one by one. A slow disk cannot take thousands of lines at once, and the last
/// line would be lost.
pub const MOST_LINES: usize = 100;

/// Why a new configuration was refused.
#[derive(Debug, thiserror::Error)]
enum ReloadError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The keys of a token issuer cannot be read.
    #[error(transparent)]
    Keys(#[from] KeysError),
    #[error(transparent)]
    BridgeKey(#[from] translate::BridgeKeyError),
    /// The peers do not fit the running node.
    #[error("cluster.peers: {0}")]
    Peers(String),
    /// A file has lost its content, as after a failed write.
    #[error("{0} has become empty, expected settings, or {{}} for the defaults")]
    Emptied(Arc<str>),
    /// The list of users is gone, as in a partly written file.
    #[error("no file sets users any more, expected a list, or a restart to run without one")]
    UsersGone,
}

/// The configuration in force, and what is needed to replace it.
pub struct CurrentConfig<'a> {
    config: Config,
    /// The configuration that the process was started with. Keys that only a start reads still have these
    /// values.
    started: Config,
    pub(super) overrides: &'a Overrides,
    levels: &'a Levels,
    status: Arc<Configuration>,
    trust: watch::Sender<Trust>,
    watch: FileWatch,
    node: Option<Node>,
    pub(super) keys: Arc<Keys>,
    /// The task that applies the latest list of users to the stored ones.
    pub(super) applying_users: Option<tokio::task::JoinHandle<()>>,
}

impl<'a> CurrentConfig<'a> {
    /// The state of a broker that starts.
    pub fn new(
        config: Config,
        keys: Keys,
        node: Option<Node>,
        overrides: &'a Overrides,
        levels: &'a Levels,
    ) -> CurrentConfig<'a> {
        let status = Arc::new(Configuration::new(loaded(&config, &config)));
        status.set_message_size(translate::message_size(&config));
        status.set_retained_limits(translate::retained_limits(&config));
        let (trust, _) = watch::channel(translate::trust(&config));
        let watch = FileWatch::new(config.files.clone());
        CurrentConfig {
            started: config.clone(),
            config,
            overrides,
            levels,
            status,
            trust,
            watch,
            node,
            keys: Arc::new(keys),
            applying_users: None,
        }
    }

    /// The configuration in force.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// What operators see of the configuration.
    pub fn status(&self) -> Arc<Configuration> {
        Arc::clone(&self.status)
    }

    /// Which HTTP clients need no login, and changes of that.
    pub fn trust(&self) -> watch::Receiver<Trust> {
        self.trust.subscribe()
    }

    /// Reads the configuration again.
    pub fn reload(&mut self, service: &Service) {
        self.apply(Sources::read(self.overrides), service);
    }

    /// Reads the configuration again if a file has changed. To be called every [`CHECK_EVERY`].
    pub fn reload_if_changed(&mut self, service: &Service) {
        if !self.watch.has_settled(Stamp::of(self.overrides)) {
            return;
        }
        let sources = Sources::read(self.overrides);
        if self.watch.is_new(sources.versions()) {
            self.apply(sources, service);
        }
    }

    fn apply(&mut self, sources: Sources, service: &Service) {
        let monotonic = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
        let monotonic_microseconds =
            monotonic.tv_sec.unsigned_abs() * 1_000_000 + monotonic.tv_nsec.unsigned_abs() / 1000;
        service_manager::notify(Stage::Reloading { monotonic_microseconds });
        let versions = sources.versions().to_vec();
        match self.try_apply(sources, service) {
            Err(error) => {
                // The status is updated first, so that whoever sees the log line and then asks finds it
                // there.
                self.status.refused(Refused { message: error.to_string(), files: files(&versions) });
                tracing::error!("configuration not reloaded, nothing has changed: {error}");
            }
            Ok(lines) => {
                self.status.reloaded(loaded(&self.started, &self.config));
                log_changes(&lines, &self.config.logging.level, self.levels);
            }
        }
        self.watch.seen = versions;
        service_manager::notify(Stage::Ready);
    }

    fn try_apply(&mut self, sources: Sources, service: &Service) -> Result<Vec<String>, ReloadError> {
        let new = sources.config(self.overrides)?;
        let had_content =
            |file: &FileVersion| self.config.files.iter().any(|old| old.name == file.name && !old.is_empty);
        if let Some(file) = new.files.iter().find(|file| file.is_empty && had_content(file)) {
            return Err(ReloadError::Emptied(Arc::clone(&file.name)));
        }
        let mut settings = translate::settings(&new);
        if self.config.users_given && !new.users_given {
            return Err(ReloadError::UsersGone);
        }
        // The other keys that replace guest, `definitions` and `first_user`, wait for a restart.
        settings.authentication.built_in_guest =
            service.broker.settings().authentication.built_in_guest && !new.users_given;
        let tokens = keys::verifier(self.keys.tokens.load_full(), &new.token_issuers)?;
        let bridges = translate::bridges(&new)?;
        if let (Some(started), Some(cluster)) = (&self.started.cluster, &new.cluster) {
            started.check_reloaded_peers(&cluster.peers).map_err(ReloadError::Peers)?;
        }
        service.broker.reload(settings)?;
        if let (Some(node), Some(cluster)) = (&self.node, &new.cluster) {
            node.set_peers(cluster.peers.clone()).map_err(|error| ReloadError::Peers(error.to_string()))?;
        }
        self.keys.tokens.store(tokens);
        service.broker.access_changed();
        service.amqp_0_9_1.store(Arc::new(translate::amqp_0_9_1(&new, &service.bridges)));
        let node = service.amqp_1_0.load().node.clone();
        service.amqp_1_0.store(Arc::new(translate::amqp_1_0(&new, &service.bridges, node)));
        let failover = service.amqp_0_10.load().failover.clone();
        service.amqp_0_10.store(Arc::new(translate::amqp_0_10(&new, &service.bridges, failover)));
        service.mqtt.store(Arc::new(translate::mqtt(&new, &service.bridges)));
        service.stomp.store(Arc::new(translate::stomp(&new, &service.bridges)));
        service.qpid_peers.store(Arc::new(new.bridges.qpid_peers.clone()));
        service.bridges.reload(bridges);
        service.sessions.set_detached_limits(translate::detached_limits(&new));
        self.status.set_message_size(translate::message_size(&new));
        self.status.set_retained_limits(translate::retained_limits(&new));
        self.trust.send_replace(translate::trust(&new));
        let users = super::users::UserList::of(&new, &service.broker);
        self.applying_users = Some(users.apply_after(self.applying_users.take()));
        let known = self.config.warnings();
        new.warnings().difference(&known).take(MOST_LINES).for_each(|warning| tracing::warn!("{warning}"));
        let lines = Config::difference(&self.config, &new);
        self.config = new;
        Ok(lines)
    }
}

fn loaded(started: &Config, config: &Config) -> Loaded {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Loaded {
        files: files(&config.files),
        at: u64::try_from(now.as_millis()).unwrap_or(u64::MAX),
        waiting_for_restart: Config::waiting(started, config),
    }
}

fn files(versions: &[FileVersion]) -> Vec<File> {
    let file =
        |version: &FileVersion| File { name: version.name.to_string(), sha256: version.sha256.clone() };
    versions.iter().map(file).collect()
}

/// Logs the changes, and sets the log level before or after that: the lines are seen if either the old or the
/// new level shows them.
fn log_changes(lines: &[String], level: &str, levels: &Levels) {
    let set = || {
        if let Err(error) = levels.set(level) {
            tracing::error!(%error, "cannot change logging.level; keeping the previous level");
        }
    };
    let shown_before = tracing::enabled!(tracing::Level::INFO);
    if !shown_before {
        set();
    }
    let mut listed: Vec<&String> = lines.iter().collect();
    // Changes that need a restart come first, so that they are never among those left out.
    listed.sort_by_key(|line| !line.ends_with(AT_RESTART));
    for line in listed.into_iter().take(MOST_LINES) {
        tracing::info!(target: "audit", "reloaded {line}");
    }
    if lines.len() > MOST_LINES {
        tracing::info!("reloaded {} more changes, which are not listed", lines.len() - MOST_LINES);
    }
    tracing::info!(target: "audit", changes = lines.len(), audit = "change", "configuration reloaded");
    if shown_before {
        set();
    }
}

/// Finds out whether files have changed since they were read.
struct FileWatch {
    /// The files that were read last, whether they were accepted or not.
    seen: Vec<FileVersion>,
    /// What the last check found.
    stamp: Option<Stamp>,
    /// Whether two checks have found the same state, and the files were read since.
    settled: bool,
}

impl FileWatch {
    fn new(seen: Vec<FileVersion>) -> FileWatch {
        FileWatch { seen, stamp: None, settled: false }
    }

    /// Whether the files should be read: they were touched, and nobody is writing them any more.
    fn has_settled(&mut self, stamp: Stamp) -> bool {
        let same = self.stamp.as_ref() == Some(&stamp);
        let settles = same && !self.settled;
        (self.stamp, self.settled) = (Some(stamp), same);
        settles
    }

    /// Whether the contents differ from what was read last.
    fn is_new(&self, versions: &[FileVersion]) -> bool {
        self.seen != versions
    }
}
