//! Runs scenarios against targets, alternately, and collects the results.

use crate::error::Error;
use crate::machine::raise_open_files;
use crate::machine::signals::{self, interruptible};
use crate::measure::{Sample, median};
use crate::progress::Progress;
use crate::report::value;
use crate::scenario::Scenario;
use crate::settings::Settings;
use crate::target::{Place, Setup, Source, Target};
use std::time::Duration;

/// Open files that a peer needs besides its subscribers' connections.
const PEER_FILES: u64 = 1000;

/// What one scenario found on one target.
#[derive(Clone, Debug)]
pub struct Row {
    /// The scenario.
    pub scenario: &'static Scenario,
    /// The target's place among the sources.
    pub source: usize,
    /// The target's name.
    pub target: String,
    /// What was found, or why nothing was.
    pub outcome: Result<Rounds, String>,
}

/// The rounds of a row.
#[derive(Clone, Debug)]
pub struct Rounds {
    /// Each round.
    pub samples: Vec<Sample>,
    /// Their medians.
    pub median: Sample,
}

/// A row whose rounds are still running.
struct Series {
    scenario: &'static Scenario,
    source: usize,
    target: String,
    samples: Result<Vec<Sample>, String>,
}

/// Runs everything. Only an interruption, or a target that cannot be reached at all, ends it early.
pub struct Runner<'a> {
    /// The targets.
    pub sources: &'a [Source],
    /// What to run.
    pub scenarios: &'a [&'static Scenario],
    /// How.
    pub settings: &'a Settings,
    /// The brokers' core, if they are to be bound.
    pub core: Option<usize>,
}

impl Runner<'_> {
    /// Runs all rounds of all scenarios on all targets.
    pub async fn run(&self) -> Result<Vec<Row>, Error> {
        if self.steps() == 0 {
            return Err(Error::Usage(
                "no selected scenario can run on these targets; expected flows or latency with --nodes 2, and \
                 persistent-*, typical-replicated* or mqtt-idle with --nodes 3"
                    .to_owned(),
            ));
        }
        signals::listen()?;
        if self.scenarios.iter().any(|scenario| scenario.is_pubsub()) {
            // The peers inherit this limit, and do not raise it themselves.
            raise_open_files(u64::from(self.settings.subscribers) + PEER_FILES);
        }
        let progress = Progress::new(self.steps());
        // Other brokers are opened first, so that a wrong URL or path fails before anything is measured. Fairlead
        // is started when it is first needed.
        let mut opened: Vec<Option<Target>> = Vec::new();
        for source in self.sources {
            let early = matches!(source.place, Place::Url(_) | Place::RabbitMq { .. } | Place::Mosquitto(_));
            opened.push(if early {
                Some(interruptible(source.open(self.core, &Setup::default())).await?)
            } else {
                None
            });
        }
        let mut rows = Vec::new();
        for scenarios in self.scenarios.chunks(if self.settings.interleave { usize::MAX } else { 1 }) {
            rows.extend(self.interleaved(scenarios, &mut opened, &progress).await?);
        }
        Ok(rows)
    }

    fn suited(&self, scenario: &Scenario) -> Vec<usize> {
        (0..self.sources.len()).filter(|index| scenario.suits(&self.sources[*index])).collect()
    }

    fn steps(&self) -> usize {
        let rounds =
            |scenario: &&Scenario| scenario.rounds(self.settings) as usize * self.suited(scenario).len();
        self.scenarios.iter().map(rounds).sum()
    }

    /// Runs these scenarios round by round.
    async fn interleaved(
        &self,
        scenarios: &[&'static Scenario],
        opened: &mut [Option<Target>],
        progress: &Progress,
    ) -> Result<Vec<Row>, Error> {
        let mut all = Vec::new();
        for &scenario in scenarios {
            let series = |source| Series { scenario, source, target: String::new(), samples: Ok(Vec::new()) };
            all.extend(self.suited(scenario).into_iter().map(series));
        }
        for round in 0..self.settings.rounds {
            let mut due: Vec<_> =
                all.iter_mut().filter(|it| round < it.scenario.rounds(self.settings)).collect();
            // Every other round runs backwards, so that the after-effects of one series do not always hit the same one.
            if round % 2 == 1 {
                due.reverse();
            }
            for Series { scenario, source, target, samples } in due {
                if let Ok(taken) = samples {
                    let rounds = scenario.rounds(self.settings);
                    progress.begin(format!("{} round {} of {rounds} {target}", scenario.name, round + 1));
                    match self.round(scenario, *source, opened, progress, target).await {
                        Ok(sample) => taken.push(sample),
                        Err(Error::Interrupted) => return Err(Error::Interrupted),
                        Err(error) => *samples = Err(error.to_string()),
                    }
                }
                progress.end();
            }
        }
        let rows = all.into_iter().map(|Series { scenario, source, target, samples }| {
            let outcome = samples.map(|samples| Rounds { median: median(&samples), samples });
            Row { scenario, source, target, outcome }
        });
        let rows: Vec<Row> = rows.collect();
        rows.iter().for_each(|row| say(row, progress));
        Ok(rows)
    }

    async fn round(
        &self,
        scenario: &Scenario,
        source: usize,
        opened: &mut [Option<Target>],
        progress: &Progress,
        name: &mut String,
    ) -> Result<Sample, Error> {
        if self.sources.len() > 1 {
            interruptible(await_idle(opened)).await?;
        }
        let mut fresh;
        let startable = matches!(self.sources[source].place, Place::Binary(_));
        let target = if startable && scenario.wants_fresh() {
            let core = self.core.filter(|_| scenario.pinned());
            let setup = scenario.setup(self.settings);
            fresh = interruptible(self.sources[source].open(core, &setup)).await?;
            &mut fresh
        } else {
            if opened[source].is_none() {
                opened[source] =
                    Some(interruptible(self.sources[source].open(self.core, &Setup::default())).await?);
            }
            opened[source].as_mut().ok_or_else(|| Error::Usage("no target".to_owned()))?
        };
        if scenario.needs_origin() && target.origin.is_none() {
            target.origin =
                Some(Box::new(interruptible(self.sources[source].open(self.core, &Setup::default())).await?));
        }
        target.name.clone_into(name);
        scenario.run(target, self.settings, &|detail| progress.detail(detail)).await
    }
}

/// Waits briefly until no broker uses CPU time. A slow broker keeps working on its backlog after its round, and would take
/// half of the core from the next target.
async fn await_idle(opened: &[Option<Target>]) -> Result<(), Error> {
    const INTERVAL: Duration = Duration::from_millis(40);
    const MAX_CHECKS: usize = 100;
    let cpu_time = || opened.iter().filter_map(|it| it.as_ref()?.process?.cpu_time().ok()).sum::<Duration>();
    for _ in 0..MAX_CHECKS {
        let before = cpu_time();
        tokio::time::sleep(INTERVAL).await;
        if cpu_time() == before {
            break;
        }
    }
    Ok(())
}

fn say(row: &Row, progress: &Progress) {
    let result = match &row.outcome {
        Ok(rounds) => value::main(row.scenario, &rounds.median),
        Err(error) => format!("failed: {error}"),
    };
    progress.say(&format!("{:<20} {:<20} {result}", row.scenario.name, row.target));
}
