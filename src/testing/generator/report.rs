//! What a run reports: its trace, what it has reached, and its violations.

use crate::{coverage, os};
use fairlead_sim::trace::Trace;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::sync::{LazyLock, OnceLock};
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

/// A rule that does not hold. As an error, it ends the run.
#[derive(Debug)]
pub struct Violation {
    /// The oracle and the situation, without numbers or names. Shrinking keeps it, and known failures are matched by it.
    pub condition: String,
    pub detail: String,
}

pub type Checked<T = ()> = Result<T, Violation>;

pub fn violation<T>(condition: impl Into<String>, detail: impl fmt::Display) -> Checked<T> {
    Err(Violation { condition: condition.into(), detail: detail.to_string() })
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The first detail of each condition that was violated.
    pub violations: BTreeMap<String, String>,
    /// The hash of all bytes on the network, and of all lines of the trace.
    pub hash: u64,
    /// The routes, requests, findings, refusals and reasons for discards that have occurred.
    pub reached: BTreeSet<String>,
}

/// The modules that log each request and each refusal.
const OBSERVERS: [&str; 2] = ["fairlead_engine::session::requests", "fairlead_driver::status"];

pub static TRACE: LazyLock<Trace> = LazyLock::new(|| Trace::new(false));
static IS_PRINTED: OnceLock<bool> = OnceLock::new();
static VIOLATIONS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
static REACHED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Begins the trace, which includes the brokers' logs.
pub fn start_trace(is_printed: bool) {
    IS_PRINTED.get_or_init(|| is_printed);
    let levels = Targets::new().with_default(LevelFilter::INFO).with_target("openraft", LevelFilter::OFF);
    let levels = levels.with_targets(OBSERVERS.map(|target| (target, LevelFilter::TRACE)));
    tracing_subscriber::registry().with(levels).with(BrokerLog).init();
}

pub fn is_printed() -> bool {
    IS_PRINTED.get() == Some(&true)
}

pub fn note(line: fmt::Arguments<'_>) {
    os::uncharged(|| {
        TRACE.note(format_args!("{} {line}", os::now()));
        if is_printed() {
            eprintln!("{:9.3} {line}", os::now() as f64 / 1000.0);
        }
    });
}

pub fn reach(what: String) {
    REACHED.lock().insert(what);
}

/// Records a violation after which the run can continue, so that a known failure hides no other one.
pub fn record(condition: impl Into<String>, detail: impl fmt::Display) {
    VIOLATIONS.lock().entry(condition.into()).or_insert_with(|| detail.to_string());
}

pub fn finish() -> Report {
    Report { violations: VIOLATIONS.lock().clone(), hash: TRACE.hash(), reached: REACHED.lock().clone() }
}

struct BrokerLog;

impl<S: Subscriber> Layer<S> for BrokerLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        os::uncharged(|| {
            let mut line = String::new();
            // Writing to a string does not fail.
            event.record(&mut |field: &Field, value: &dyn fmt::Debug| _ = write!(line, " {field}={value:?}"));
            match *event.metadata().level() {
                Level::TRACE | Level::DEBUG => coverage::logged(&line).into_iter().for_each(reach),
                level => note(format_args!("    {level}{line}")),
            }
        });
    }
}
