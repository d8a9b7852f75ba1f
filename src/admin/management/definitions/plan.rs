//! Imports a file in two passes. The first validates every command on a copy of the broker, and the second executes the
//! commands that change something. Only a few objects of the file are in memory at a time.

use super::Imported;
use super::existing::{Difference, Existing};
use super::read::{Definitions, Entry, Place};
use crate::answers::Fault;
use crate::api::{Fields, administer_logged, subject};
use crate::preview::Forecast;
use fairlead_arguments::compatibility::different_meaning;
use fairlead_engine::administration::{Administration, Command, Done, Trial};
use fairlead_engine::events::Actor;
use fairlead_kernel::settings::NODE_ARGUMENT;
use futures::future::try_join_all;
use futures_lite::future::block_on;
use std::cell::Cell;
use std::collections::HashSet;

/// The memory of one queue, exchange or binding in the copy, with its line in the report and without its arguments.
const OBJECT_BYTES: usize = 800;
/// The most commands that run at once. A cluster commits them together, instead of needing a round trip for each.
const BATCH: usize = 64;

/// What the second pass does with a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Skip,
    Apply,
    /// Set a user's password, and leave the tags.
    OnlySecret,
    /// Set a user's tags, and leave the password.
    OnlyTags,
    /// Declare a queue without the node that it names, which may be that of another cluster.
    WithoutNode,
}

impl Step {
    fn of(self, command: Command) -> Option<Command> {
        match (self, command) {
            (Step::Skip, _) => None,
            (Step::OnlySecret, Command::PutUser { name, secret, restricts, .. }) => {
                Some(Command::PutUser { name, secret, tags: None, overlap_seconds: None, restricts })
            }
            (Step::OnlyTags, Command::PutUser { name, tags, restricts, .. }) => {
                Some(Command::PutUser { name, secret: None, tags, overlap_seconds: None, restricts })
            }
            (Step::WithoutNode, Command::DeclareQueue { vhost, name, mut settings }) => {
                settings.arguments.retain(|it| it.name != NODE_ARGUMENT);
                Some(Command::DeclareQueue { vhost, name, settings })
            }
            (_, command) => Some(command),
        }
    }
}

/// What differs between an import over HTTP and one at startup.
pub(super) trait Rules {
    /// How much of a command may overwrite an existing object. This is called for every command.
    fn overwrite(&mut self, command: &Command, object: &Fields) -> Step;

    /// Whether the last command may create its missing object.
    fn creates(&mut self, _: &Command) -> bool {
        true
    }

    /// Decides whether the import goes on without the last command, which cannot be carried out.
    fn failed(&mut self, place: Place, fault: String) -> Result<(), Fault>;

    /// Whether a bridge may overwrite an existing one. This is called for every bridge.
    fn overwrite_bridge(&mut self, subject: &str, definition: &str) -> bool;

    /// Notes that the last bridge was left out.
    fn bridge_failed(&mut self) {}

    /// Accounts for memory that the plan holds.
    fn reserve(&mut self, bytes: usize) -> Result<(), Fault>;
}

/// The result of the first pass.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) report: Imported,
    /// The effects on messages, if they were asked for.
    pub(super) forecast: Option<Forecast>,
    /// One for each command of the file.
    steps: Vec<Step>,
}

impl Plan {
    pub(super) fn new(
        administration: &Administration,
        definitions: &Definitions<'_>,
        rules: &mut dyn Rules,
        (forecast, by): (Option<Forecast>, Option<&Actor>),
    ) -> Result<Plan, Fault> {
        let (existing, mut trial) = (Existing::of(administration), administration.trial(by));
        let mut plan = Plan { forecast, ..Plan::default() };
        let mut overwritten = HashSet::new();
        definitions.for_each(|Entry { place, fields, size, commands, left_out, warnings }| {
            let mut bytes = left_out.iter().chain(&warnings).map(|line| 200 + 4 * line.len()).sum::<usize>()
                + commands.len();
            plan.report.left_out.extend(left_out);
            plan.report.warnings.extend(warnings);
            for command in commands {
                let mut difference = existing.difference(&command, administration, &mut trial);
                if difference != Difference::None {
                    bytes += OBJECT_BYTES + 2 * size.bytes + 48 * size.values;
                }
                if let Command::DeclareQueue { settings, .. } = &command
                    && let Some(text) = different_meaning(settings)
                {
                    let line = format!("{}: {text}", subject(&command));
                    bytes += 4 * line.len();
                    plan.report.warnings.push(line);
                }
                let mut overwrite = rules.overwrite(&command, fields);
                if difference == Difference::New && !rules.creates(&command) {
                    difference = Difference::None;
                }
                if let (Command::PutUser { name, secret: None, .. }, Difference::New) = (&command, difference)
                {
                    plan.report.incomplete.insert(format!("the password of user '{name}'"));
                }
                // The last entry for a user or a permission counts, even if it equals what the broker had before.
                if let Some(key) = access_key(&command) {
                    if overwritten.contains(&key) {
                        (difference, overwrite) = (Difference::Changed, Step::Apply);
                    } else if difference == Difference::Changed && overwrite != Step::Skip {
                        overwritten.insert(key);
                    }
                }
                let create = if difference == Difference::New && administration.names_unknown_node(&command) {
                    plan.report.left_out.push(format!(
                        "{NODE_ARGUMENT} of {}: the cluster has no such node",
                        subject(&command)
                    ));
                    Step::WithoutNode
                } else {
                    Step::Apply
                };
                plan.add(command, difference, (create, overwrite), &mut trial)
                    .or_else(|fault| rules.failed(place, fault))?;
            }
            rules.reserve(bytes)
        })?;
        plan.report.left_out.extend(definitions.unknown_objects());
        plan.report.incomplete.extend(definitions.incomplete());
        Ok(plan)
    }

    fn add(
        &mut self,
        command: Command,
        difference: Difference,
        (create, overwrite): (Step, Step),
        trial: &mut Trial,
    ) -> Result<(), String> {
        let Imported { made, changed, differing, unchanged, .. } = &mut self.report;
        let (list, step) = match difference {
            Difference::None => (None, Step::Skip),
            Difference::New => (Some(made), create),
            Difference::Changed if overwrite != Step::Skip => (Some(changed), overwrite),
            Difference::Changed | Difference::Fixed | Difference::OfConfiguration => {
                (Some(differing), Step::Skip)
            }
        };
        let line = list.is_some().then(|| subject(&command));
        let command = step.of(command);
        let tried = command.as_ref().map(|command| trial.try_out(command)).transpose();
        self.steps.push(if tried.is_ok() { step } else { Step::Skip });
        tried.map_err(|fault| fault.to_string())?;
        if let Some((forecast, command)) = self.forecast.as_mut().zip(command) {
            forecast.observe(&command, trial);
        }
        match list {
            Some(list) => list.extend(line),
            None => *unchanged += 1,
        }
        Ok(())
    }

    /// The second pass. Returns the last change: when it is on disk, all are.
    pub(super) fn carry_out(
        &self,
        administration: &Administration,
        definitions: &Definitions<'_>,
        by: Option<&Actor>,
    ) -> Result<Option<Done>, Fault> {
        let (mut steps, mut batch, last) = (self.steps.iter(), Vec::<Command>::new(), Cell::new(None));
        let execute = |batch: &mut Vec<Command>| {
            let one = |command| async {
                administer_logged(administration, command, by).await.map(|done| last.set(Some(done)))
            };
            block_on(try_join_all(batch.drain(..).map(one))).map_err(|fault| {
                Fault::Body(format!(
                    "the import is incomplete because of a concurrent change by a client: {fault}"
                ))
            })
        };
        definitions.for_each(|entry| {
            for command in entry.commands.into_iter().filter_map(|command| steps.next()?.of(command)) {
                if batch.len() == BATCH || batch.last().is_some_and(|last| !are_independent(last, &command)) {
                    execute(&mut batch)?;
                }
                batch.push(command);
            }
            Ok(())
        })?;
        execute(&mut batch)?;
        Ok(last.take())
    }
}

/// What identifies the user or the permission that a command sets.
fn access_key(command: &Command) -> Option<String> {
    match command {
        Command::PutUser { .. } | Command::PutPermission(_) => Some(subject(command)),
        Command::PutTopicPermission(topic) => Some(format!("{} {}", subject(command), topic.exchange)),
        _ => None,
    }
}

/// Whether two commands of a file have the same effect in either order.
fn are_independent(first: &Command, second: &Command) -> bool {
    matches!(
        (first, second),
        (Command::DeclareQueue { .. }, Command::DeclareQueue { .. })
            | (Command::DeclareExchange { .. }, Command::DeclareExchange { .. })
            | (Command::Bind { .. }, Command::Bind { .. })
    )
}
