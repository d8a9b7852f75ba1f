//! `fairlead journal`: inspects or copies a broker's journal. `verify`, `dump` and `stats` read the data
//! directory of a stopped broker and change nothing. `snapshot` lets a running broker copy its data, and
//! `merge` and `salvage` build a single broker's directory from the backup of a cluster or from a damaged one.

mod copies;

use super::api::{CtlError, Target};
use super::table;
use super::{FindDataDir, USAGE};
use clap::{Args, Subcommand};
pub(crate) use copies::{describe_skipped, progress};
use copies::{merge, salvage, snapshot};
use fairlead_amqp_0_9_1::translate::HEAD_READER;
use fairlead_engine::cluster::MergeError;
use fairlead_engine::{CLUSTER_FOLDER, Described, Describer, Detail, JOURNAL_FOLDER, missing};
use fairlead_journal::{Error, Folder, Report, Stopped, Stored, StreamId};
use fairlead_kernel::Origin;
use fairlead_kernel::message::HeadReaders;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::process::ExitCode;

/// The exit code if something is damaged, or if no snapshot or merge was made.
const DAMAGED: u8 = 1;
pub(crate) const READERS: HeadReaders = HeadReaders::new([
    (Origin::Amqp091, &HEAD_READER),
    (Origin::Amqp010, &fairlead_amqp_0_10::translate::HEAD_READER),
    (Origin::Amqp100, &fairlead_amqp_1_0::message::HEAD_READER),
]);

/// Inspect or copy the journal.
#[derive(Args, Debug)]
pub struct Journal {
    /// The command to run.
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Check the whole journal of a stopped broker; the exit code is 1 if it is damaged
    Verify(Place),
    /// List the journal records of a stopped broker, one per line, without message contents
    Dump(Place),
    /// Show statistics per queue for the journal of a stopped broker
    Stats(Place),
    /// Copy the journal of a running broker to an empty directory, from which another broker can start
    Snapshot {
        /// The destination directory, on the broker's machine
        folder: PathBuf,
        #[command(flatten)]
        target: Target,
        /// Print the broker's JSON instead of a sentence
        #[arg(long)]
        json: bool,
    },
    /// Build the data directory of a single broker from the backup of a cluster
    Merge {
        /// The directory with the copies of all nodes; it is not changed
        backup: PathBuf,
        /// The data directory to create; it must be new or empty
        directory: PathBuf,
        /// List the messages that no copy can supply, instead of failing
        #[arg(long)]
        skip_damaged: bool,
        /// Print JSON instead of a sentence
        #[arg(long)]
        json: bool,
    },
    /// Copy everything readable of a broker or node that cannot start into a new data directory, and list the rest
    Salvage {
        /// The data directory to create; it must be new or empty
        directory: PathBuf,
        /// Also copy the replicated queues of which the node has a replica
        #[arg(long)]
        replicated: bool,
        #[command(flatten)]
        place: Place,
    },
}

/// The data directory and the output format.
#[derive(Args, Debug)]
struct Place {
    /// The data directory [default: data_dir of the configuration]
    #[arg(long = "data-dir", id = "place", value_name = "DIR")]
    data_dir: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Why the command failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// The configuration cannot be read, so the folder is not known.
    #[error("{0}")]
    Config(String),
    /// There is no journal.
    #[error(
        "{} is not a directory, expected a broker's data directory with a `{JOURNAL_FOLDER}` subdirectory",
        .0.display()
    )]
    NoJournal(PathBuf),
    /// The journal cannot be read, or is damaged in a place that makes it unusable.
    #[error("{}: {source}", folder.display())]
    Journal {
        /// The journal's folder.
        folder: PathBuf,
        /// The reason.
        source: Error,
    },
    /// The output cannot be written.
    #[error("standard output: {0}")]
    Output(#[from] io::Error),
    /// The broker did not answer, or refused.
    #[error(transparent)]
    Broker(#[from] CtlError),
    /// The broker tried, but failed.
    #[error("cannot create the snapshot: {0}")]
    Snapshot(String),
    /// The backup of a cluster cannot be restored.
    #[error("cannot merge the backup: {0}")]
    Merge(#[from] MergeError),
    /// The queues of a node cannot be copied.
    #[error("cannot salvage the queues: {0}")]
    Salvage(MergeError),
}

impl Failure {
    fn code(&self) -> u8 {
        match self {
            Failure::Journal { source, .. } if is_damage(source) => DAMAGED,
            Failure::Broker(_) | Failure::Snapshot(_) | Failure::Merge(_) | Failure::Salvage(_) => DAMAGED,
            Failure::Config(_) | Failure::NoJournal(_) | Failure::Journal { .. } | Failure::Output(_) => {
                USAGE
            }
        }
    }
}

fn is_damage(error: &Error) -> bool {
    match error {
        Error::Corrupt { .. } | Error::Missing { .. } => true,
        Error::Io { .. }
        | Error::Locked { .. }
        | Error::Version { .. }
        | Error::Options(_)
        | Error::Rejected { .. } => false,
    }
}

impl Journal {
    /// Runs the command. The answer goes to standard output, errors to standard error.
    pub fn run(self, find_data_dir: FindDataDir<'_>, find_socket: crate::FindSocket<'_>) -> ExitCode {
        let mut out = BufWriter::new(io::stdout().lock());
        let done = match self.action {
            Action::Verify(place) => verify(place, find_data_dir, &mut out),
            Action::Dump(place) => place.opened(find_data_dir).and_then(|stopped| stopped.dump(&mut out)),
            Action::Stats(place) => place.opened(find_data_dir).and_then(|stopped| stopped.stats(&mut out)),
            Action::Snapshot { folder, target, json } => {
                snapshot(&folder, (&target, find_socket), json, &mut out)
            }
            Action::Merge { backup, directory, skip_damaged, json } => {
                merge((&backup, &directory), skip_damaged, json, &mut out)
            }
            Action::Salvage { directory, replicated, place } => place
                .journal(find_data_dir)
                .and_then(|journal| salvage((&journal, &directory), replicated, place.json, &mut out)),
        };
        match done.and_then(|code| Ok(out.flush().map(|()| code)?)) {
            Ok(code) => ExitCode::from(code),
            // Whoever read the output has stopped reading, which is no error.
            Err(Failure::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
            Err(failure) => {
                eprintln!("error: {failure}");
                ExitCode::from(failure.code())
            }
        }
    }
}

fn verify(place: Place, find_data_dir: FindDataDir<'_>, out: &mut impl Write) -> Result<u8, Failure> {
    let json = place.json;
    match place.opened(find_data_dir) {
        Ok(looked) => looked.verify(out),
        // A header or the checkpoint is damaged, so nothing else can be reported.
        Err(Failure::Journal { folder, source }) if is_damage(&source) => {
            if json {
                writeln!(out, "{}", json!({ "folder": folder, "faults": [fault_json(&source)] }))?;
            } else {
                writeln!(out, "damaged: {}: {source}", folder.display())?;
            }
            Ok(DAMAGED)
        }
        Err(failure) => Err(failure),
    }
}

/// The journal of a stopped broker, and how to show it.
struct StoppedJournal {
    folder: PathBuf,
    stopped: Stopped,
    json: bool,
}

impl Place {
    fn journal(&self, find_data_dir: FindDataDir<'_>) -> Result<PathBuf, Failure> {
        let folder = find_data_dir(self.data_dir.clone()).map_err(Failure::Config)?.join(JOURNAL_FOLDER);
        if folder.is_dir() { Ok(folder) } else { Err(Failure::NoJournal(folder)) }
    }

    fn opened(self, find_data_dir: FindDataDir<'_>) -> Result<StoppedJournal, Failure> {
        let folder = self.journal(find_data_dir)?;
        let failed = |source| Failure::Journal { folder: folder.clone(), source };
        let stopped = Folder::new(&folder).and_then(|backend| Stopped::open(&backend)).map_err(failed)?;
        Ok(StoppedJournal { folder, stopped, json: self.json })
    }
}

impl StoppedJournal {
    fn failed(&self) -> impl Fn(Error) -> Failure {
        let folder = self.folder.clone();
        move |source| Failure::Journal { folder: folder.clone(), source }
    }

    fn verify(&self, out: &mut impl Write) -> Result<u8, Failure> {
        let mut report = self.stopped.verify();
        report.faults.extend(missing(&self.stopped, READERS));
        let (cluster_log, cluster_faults) = self.verify_cluster_log()?;
        let is_sound = report.faults.is_empty() && cluster_faults.is_empty();
        if self.json {
            let mut value = self.report_json(&report);
            let in_cluster_log = |fault| {
                let mut fault = fault_json(fault);
                fault["folder"] = json!(cluster_log);
                fault
            };
            value["faults"] = report
                .faults
                .iter()
                .map(fault_json)
                .chain(cluster_faults.iter().map(in_cluster_log))
                .collect();
            writeln!(out, "{value}")?;
        } else {
            self.write_report(&report, out)?;
            for fault in &report.faults {
                writeln!(out, "damaged: {}: {fault}", self.folder.display())?;
            }
            for fault in &cluster_faults {
                writeln!(out, "damaged: {}: {fault}", cluster_log.display())?;
            }
            if is_sound {
                writeln!(out, "no damage")?;
            }
        }
        Ok(if is_sound { 0 } else { DAMAGED })
    }

    /// The directory of a node's Raft log, and the damage in it. A single broker has no such directory.
    fn verify_cluster_log(&self) -> Result<(PathBuf, Vec<Error>), Failure> {
        let folder = self.folder.with_file_name(CLUSTER_FOLDER);
        if !folder.read_dir().is_ok_and(|mut files| files.next().is_some()) {
            return Ok((folder, Vec::new()));
        }
        match Folder::new(&folder).and_then(|backend| Stopped::open(&backend)) {
            Ok(stopped) => Ok((folder, stopped.verify().faults)),
            Err(error) if is_damage(&error) => Ok((folder, vec![error])),
            Err(source) => Err(Failure::Journal { folder, source }),
        }
    }

    fn write_report(&self, report: &Report, out: &mut impl Write) -> io::Result<()> {
        let rows: Vec<Value> = segments_json(report);
        let columns = [
            "file",
            "first",
            "end",
            "batches",
            "records",
            "live_when_appended",
            "payload_bytes",
            "checkpoint_records",
        ];
        write!(out, "{}", table::render(&columns, &rows))?;
        let checkpoint = report.checkpoint.map_or("none".to_owned(), |position| position.to_string());
        writeln!(
            out,
            "{}: epoch {}, records up to position {}, checkpoint at {checkpoint}, recovery reads from {}",
            self.folder.display(),
            report.epoch,
            report.end,
            report.replay_from
        )
    }

    fn report_json(&self, report: &Report) -> Value {
        json!({
            "folder": self.folder,
            "segments": segments_json(report),
            "life": report.epoch,
            "end": report.end.0,
            "checkpoint": report.checkpoint.map(|position| position.0),
            "replay_from": report.replay_from.0,
            "streams_in_checkpoint": report.streams,
            "faults": report.faults.iter().map(fault_json).collect::<Vec<_>>(),
        })
    }

    /// Creates a describer that knows the queues of the newest checkpoint.
    fn describer(&self) -> Result<Describer, Failure> {
        let mut describer = Describer::default();
        self.stopped.checkpoint(|stream, part| describer.learn(stream, &part)).map_err(self.failed())?;
        Ok(describer)
    }

    fn dump(&self, out: &mut impl Write) -> Result<u8, Failure> {
        let mut describer = self.describer()?;
        let mut written = Ok(());
        let walked = self.stopped.dump(|record| {
            let fields = self.fields(&record, describer.describe(&record));
            let line = if self.json { object_of(fields).to_string() } else { line_of(&fields) };
            written = writeln!(out, "{line}");
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        written?;
        walked.map_err(self.failed())?;
        Ok(0)
    }

    /// The fields that are shown for a record, in order.
    fn fields(&self, record: &Stored<'_>, described: Described) -> Vec<(&'static str, Value)> {
        let mut fields = vec![("position", record.position.0.into())];
        if let Some((file, offset)) = self.stopped.place_of(record.position) {
            fields.extend([("file", file.into()), ("offset", offset.into())]);
        }
        fields.extend([("stream", record.stream.0.into()), ("kind", described.kind.into())]);
        fields.extend(Describer::group(record.stream).map(|group| ("group", group.into())));
        if let Some((vhost, queue)) = described.queue {
            fields.extend([("vhost", (*vhost).into()), ("queue", (*queue).into())]);
        }
        fields.extend([("bytes", record.payload.len().into()), ("live", record.live.into())]);
        fields.extend(described.details.into_iter().map(|(name, detail)| match detail {
            Detail::Number(number) => (name, number.into()),
            Detail::Text(text) => (name, text.into()),
        }));
        fields
    }

    fn stats(&self, out: &mut impl Write) -> Result<u8, Failure> {
        let mut describer = self.describer()?;
        let mut streams: BTreeMap<u64, Counted> = BTreeMap::new();
        let count = |record: Stored<'_>| {
            let described = describer.describe(&record);
            let counted = streams.entry(record.stream.0).or_default();
            counted.queue = described.queue.or(counted.queue.take());
            counted.records += 1;
            counted.live += u64::from(record.live);
            counted.bytes += record.payload.len() as u64;
            ControlFlow::Continue(())
        };
        self.stopped.dump(count).map_err(self.failed())?;
        let rows: Vec<Value> = streams.iter().map(|(stream, counted)| counted.to_json(*stream)).collect();
        let report = self.stopped.verify();
        if self.json {
            let mut value = self.report_json(&report);
            value["streams"] = rows.into();
            writeln!(out, "{value}")?;
        } else {
            let mut columns =
                vec!["stream", "vhost", "queue", "records", "live_when_appended", "payload_bytes"];
            columns.extend(rows.iter().any(|row| row["group"].is_u64()).then_some("group"));
            write!(out, "{}", table::render(&columns, &rows))?;
            writeln!(out)?;
            self.write_report(&report, out)?;
        }
        Ok(0)
    }
}

/// What the existing segments contain of a stream.
#[derive(Default)]
struct Counted {
    queue: Option<(std::sync::Arc<str>, std::sync::Arc<str>)>,
    records: u64,
    live: u64,
    bytes: u64,
}

impl Counted {
    fn to_json(&self, stream: u64) -> Value {
        let mut row = json!({
            "stream": stream,
            "vhost": self.queue.as_ref().map(|(vhost, _)| &**vhost),
            "queue": self.queue.as_ref().map(|(_, name)| &**name),
            "records": self.records,
            "live_when_appended": self.live,
            "payload_bytes": self.bytes,
        });
        if let Some(group) = Describer::group(StreamId(stream)) {
            row["group"] = group.into();
        }
        row
    }
}

/// Writes fields as `name=value` with two blanks in between. Texts are quoted, so that no name can look like
/// a field.
fn line_of(fields: &[(&str, Value)]) -> String {
    let words: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
    words.join("  ")
}

fn object_of(fields: Vec<(&str, Value)>) -> Value {
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn segments_json(report: &Report) -> Vec<Value> {
    let rows = report.segments.iter().map(|segment| {
        json!({
            "file": segment.file,
            "first": segment.first.0,
            "end": segment.end.0,
            "batches": segment.batches,
            "records": segment.records,
            "live_when_appended": segment.live_when_appended,
            "payload_bytes": segment.payload_bytes,
            "checkpoint_records": segment.checkpoint_records,
        })
    });
    rows.collect()
}

fn fault_json(fault: &Error) -> Value {
    let (file, offset) = match fault {
        Error::Corrupt { file, offset, .. } => (Some(file), Some(*offset)),
        Error::Io { file, .. } | Error::Missing { file, .. } | Error::Version { file, .. } => {
            (Some(file), None)
        }
        Error::Locked { .. } | Error::Options(_) | Error::Rejected { .. } => (None, None),
    };
    json!({ "file": file, "offset": offset, "fault": fault.to_string() })
}
