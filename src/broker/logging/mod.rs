//! Writes log lines to standard error, as text or JSON.
//!
//! A line of text is `TIME LEVEL message name=value ...`. The module is only included at level debug or
//! trace. The startup lines have fixed texts, so that they can be searched for.
//!
//! - `output`: the thread that writes the lines.

mod output;

use crate::config::{LogFormat, Logging};
use output::Output;
use std::io::{self, IsTerminal};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use tracing_subscriber::filter::{EnvFilter, LevelFilter, ParseError};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::{SubscriberInitExt, TryInitError};
use tracing_subscriber::{Layer, Registry, fmt, reload};

/// Why a text is neither a level nor a list of levels by module.
#[derive(Debug, thiserror::Error)]
pub enum BadFilter {
    /// A single word that is no level. tracing would take it for a module, and log nothing else.
    #[error("{0:?} is not a level")]
    NotALevel(String),
    /// The error of tracing.
    #[error(transparent)]
    Directive(#[from] ParseError),
}

/// Returns the filter for `level`.
///
/// # Errors
/// `level` is neither a level nor a list of levels by module.
pub fn filter(level: &str) -> Result<EnvFilter, BadFilter> {
    let is_level = |word: &str| !word.is_empty() && word.parse::<LevelFilter>().is_ok();
    let mut words = level.split(',').map(str::trim);
    match words.find(|word| !word.contains(['=', '[']) && !is_level(word)) {
        Some(word) => Err(BadFilter::NotALevel(word.to_owned())),
        // openraft logs an error for each try to reach a node. The cluster layer says once what matters.
        None => Ok(EnvFilter::builder().parse(format!("openraft=off,{level}"))?),
    }
}

/// Why logging could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The level is wrong.
    #[error(transparent)]
    Filter(#[from] BadFilter),
    /// The process has a subscriber already.
    #[error(transparent)]
    Subscriber(#[from] TryInitError),
    /// The system cannot start a thread.
    #[error(transparent)]
    Thread(#[from] io::Error),
}

/// The output for all log lines of this process.
static OUTPUT: OnceLock<Output> = OnceLock::new();
/// How long a process that ends waits until its last lines are read.
const PATIENCE: Duration = Duration::from_secs(1);

/// Changes what is logged while the process runs.
#[derive(Clone, Debug)]
pub struct Levels {
    handle: reload::Handle<EnvFilter, Registry>,
    /// The level that was set last.
    text: Arc<Mutex<String>>,
}

impl Levels {
    /// Levels without an effect, for a broker whose process does its own logging.
    pub fn detached() -> Levels {
        Levels { handle: reload::Layer::new(EnvFilter::default()).1, text: Arc::default() }
    }

    /// Changes the level.
    ///
    /// # Errors
    /// `level` is no level. Nothing has changed.
    pub fn set(&self, level: &str) -> Result<(), BadFilter> {
        let filter = filter(level)?;
        // This fails only if there is no subscriber, and then nothing is logged anyway.
        let _ = self.handle.reload(filter);
        level.clone_into(&mut self.text.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(())
    }
}

/// The levels that AMQP 0-10 consoles may set.
const LEVELS: &str = "trace, debug, info, notice, warning, error, critical, or levels by module such as \
     info,fairlead_engine=debug";

/// Consoles also use the levels of Apache Qpid, where `notice+` is a level with all above it. Qpid's
/// categories, as in `debug:Broker`, do not match our modules.
impl fairlead_qmf::LogLevels for Levels {
    fn level(&self) -> String {
        self.text.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set_level(&self, level: &str) -> Result<(), String> {
        let ours = match level.strip_suffix('+').unwrap_or(level) {
            "notice" => "info",
            "warning" => "warn",
            "critical" => "error",
            other => other,
        };
        self.set(ours).map_err(|error| format!("{error}, expected {LEVELS}"))
    }
}

/// Starts logging as `logging` says.
///
/// # Errors
/// The level is wrong, or the process has a subscriber already.
pub fn start(logging: &Logging) -> Result<Levels, StartError> {
    let colours = logging.format == LogFormat::Auto && io::stderr().is_terminal();
    let (filter, handle) = reload::Layer::new(filter(&logging.level)?);
    let output = OUTPUT.get_or_init(Output::default);
    let lines = lines(logging.format, colours, output.clone());
    tracing_subscriber::registry().with(filter).with(lines).with(AuditEvents).try_init()?;
    output.start(io::stderr())?;
    Ok(Levels { handle, text: Arc::new(Mutex::new(logging.level.clone())) })
}

/// Keeps the latest lines of the audit trail for `/api/events`, and the errors of clients for the findings.
struct AuditEvents;

impl<S: tracing::Subscriber> Layer<S> for AuditEvents {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() == "audit" {
            fairlead_management::record_audit_event(event);
        } else if event.metadata().target().starts_with("fairlead_driver") {
            fairlead_management::record_connection_event(event);
        }
    }
}

/// Logs why the process ends, whatever the level is, because a process must not end silently.
pub fn log_start_error(error: &impl std::fmt::Display) {
    if tracing::enabled!(tracing::Level::ERROR) {
        tracing::error!("cannot start: {error}");
    } else {
        eprintln!("error: cannot start: {error}");
    }
}

/// Waits until all lines are written. Lines that are logged after this are lost.
pub fn finish() {
    if let Some(output) = OUTPUT.get() {
        output.finish(PATIENCE);
    }
}

/// Ends the process at once, after writing its last lines.
pub fn abort() -> ! {
    finish();
    std::process::abort()
}

/// Creates the layer that writes lines to `writer`.
fn lines<W>(format: LogFormat, colours: bool, writer: W) -> Box<dyn Layer<Layered> + Send + Sync>
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let lines = fmt::layer().with_writer(writer).with_ansi(colours);
    match format {
        LogFormat::Json => {
            lines.json().flatten_event(true).with_current_span(false).with_span_list(false).boxed()
        }
        LogFormat::Auto | LogFormat::Text => lines.with_target(false).boxed(),
    }
}

type Layered = tracing_subscriber::layer::Layered<reload::Layer<EnvFilter, Registry>, Registry>;

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, Mutex};
    use tracing::subscriber::with_default;

    /// The lines that one event creates.
    fn logged(format: LogFormat, level: &str) -> String {
        logged_after(format, level, |_| {})
    }

    /// The lines that one event creates, after `change` has changed the level.
    fn logged_after(format: LogFormat, level: &str, change: impl FnOnce(&Levels)) -> String {
        let written = Arc::new(Mutex::new(Vec::new()));
        let writer = {
            let written = written.clone();
            move || Sink(written.clone())
        };
        let (filter, handle) = reload::Layer::new(filter(level).unwrap());
        let subscriber = tracing_subscriber::registry().with(filter).with(lines(format, false, writer));
        with_default(subscriber, || {
            change(&Levels { handle, text: Arc::default() });
            tracing::info!(port = 5672, "Listening");
            tracing::debug!("hidden");
        });
        let written = written.lock().unwrap();
        String::from_utf8(written.clone()).unwrap()
    }

    struct Sink(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Sink {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn text_is_plain_and_json_is_an_object() {
        let text = logged(LogFormat::Auto, "info");
        assert!(text.ends_with(" INFO Listening port=5672\n"), "{text:?}");
        let json: serde_json::Value = serde_json::from_str(&logged(LogFormat::Json, "info")).unwrap();
        assert_eq!(
            (&json["message"], &json["port"], &json["level"]),
            (&"Listening".into(), &5672.into(), &"INFO".into())
        );
    }

    #[test]
    fn the_level_changes_while_the_process_runs() {
        let after = |level| logged_after(LogFormat::Text, "info", |levels| drop(levels.set(level)));
        assert_eq!((after("error").lines().count(), after("debug").lines().count()), (0, 2));
        assert_eq!(after("loud").lines().count(), 1, "what is no level changes nothing");
    }

    #[test]
    fn consoles_may_use_qpidds_levels_and_get_a_list_of_them() {
        use fairlead_qmf::LogLevels;
        let after = |level| logged_after(LogFormat::Text, "off", |levels| levels.set_level(level).unwrap());
        assert_eq!((after("notice+").lines().count(), after("critical").lines().count()), (1, 0));
        logged_after(LogFormat::Text, "off", |levels| {
            let error = levels.set_level("debug:Broker").unwrap_err();
            assert!(error.starts_with("\"debug:Broker\" is not a level, expected trace, debug, "), "{error}");
        });
    }

    #[test]
    fn levels_are_by_module_too() {
        assert_eq!(logged(LogFormat::Text, "warn"), "");
        assert_eq!(logged(LogFormat::Text, "info,fairlead=debug").lines().count(), 2);
        for wrong in ["loud", "", "info,fairlead", "fairlead=loud"] {
            assert!(filter(wrong).is_err(), "{wrong:?}");
        }
    }
}
