//! Imports and exports the definitions of bridges, after everything else in a file.
//!
//! A bridge that cannot be imported is listed as left out and does not fail the import, because files with such entries
//! were accepted before Fairlead had bridges. New bridges are paused unless the user asks to start them: the broker that
//! exported the file may still be running them.

use super::Imported;
use super::plan::Rules;
use super::read::Definitions;
use crate::answers::Fault;
use crate::model::Serialised;
use crate::model::definitions::{self, ExportedParameter};
use crate::parameters;
use fairlead_bridge::Bridges;
use fairlead_bridge::definition::Component;
use fairlead_bridge::service::{Error, Outcome, Owner, Prepared, Proposal, Start, StoreError};
use fairlead_engine::administration::Administration;
use fairlead_engine::events::Actor;
use futures_lite::future::block_on;

/// The key that names the user whose permissions restrict a bridge.
const OWNER: &str = "fairlead_owner";
/// The memory of one entry in the report, at most.
const REPORT_BYTES: usize = 4096;

/// The import of the bridges of one file.
pub(super) struct BridgeImport<'a> {
    pub(super) administration: &'a Administration,
    pub(super) bridges: &'a Bridges,
    pub(super) owner: Owner,
    pub(super) by: Option<&'a Actor>,
    pub(super) start: bool,
    pub(super) dry_run: bool,
}

impl BridgeImport<'_> {
    pub(super) fn run(
        &self,
        file: &Definitions<'_>,
        rules: &mut dyn Rules,
        report: &mut Imported,
    ) -> Result<(), Fault> {
        file.for_each_bridge(|component, key, fields| {
            let (value, named_owner) = (fields.json("value"), fields.text(OWNER)?);
            rules.reserve(REPORT_BYTES)?;
            let subject = format!("{} '{:.255}' in virtual host '{:.255}'", component.name(), key.1, key.0);
            let definition = format!("{} {value}{}", self.start, named_owner.as_deref().unwrap_or_default());
            let may_overwrite = rules.overwrite_bridge(&subject, &definition);
            let start = if self.start { Start::Now } else { Start::Later };
            let prepared = self.owner_of(named_owner.as_deref()).and_then(|owner| {
                let proposal =
                    Proposal { component, key, value: value.clone(), owner, start, is_durable: true };
                let mut prepared = self.bridges.definitions().prepare(proposal)?;
                // The importer takes over no bridge that is otherwise unchanged, but a named owner does.
                if prepared.outcome == Outcome::Adopted && named_owner.is_some() && !self.dry_run {
                    prepared.outcome = Outcome::Changed;
                }
                Ok(prepared)
            });
            let prepared = prepared.map_err(Error::Invalid);
            match prepared.and_then(|prepared| self.store(prepared, may_overwrite, report)) {
                Err(Error::Store(StoreError::NotOnDisk(error))) => return Err(error.into()),
                Err(error) => {
                    rules.bridge_failed();
                    report.left_out.push(format!("{subject}: {error}"));
                }
                Ok(()) => {}
            }
            Ok(())
        })
    }

    /// A bridge that was restricted by its user's permissions must not get the rights of the importer.
    fn owner_of(&self, name: Option<&str>) -> Result<Owner, String> {
        match name {
            None => Ok(self.owner.clone()),
            // A dry run has not created the users of the file.
            Some(name) if self.dry_run && !name.is_empty() => Ok(self.owner.clone()),
            Some(name) => self.administration.owner_named(name).ok_or_else(|| {
                format!("its owner '{name:.255}' has no access; remove {OWNER} to give it your own rights")
            }),
        }
    }

    fn store(&self, prepared: Prepared, may_overwrite: bool, report: &mut Imported) -> Result<(), Error> {
        let (subject, is_paused) = (prepared.subject(), prepared.is_paused());
        let (list, is_stored) = match prepared.outcome {
            Outcome::Created => (Some(&mut report.made), true),
            Outcome::Changed if may_overwrite => (Some(&mut report.changed), true),
            Outcome::Changed => (Some(&mut report.differing), false),
            Outcome::Adopted | Outcome::Unchanged => (None, false),
        };
        if is_stored && !self.dry_run {
            block_on(self.bridges.definitions().store(prepared, self.by))?;
        }
        match list {
            Some(list) => list.push(subject.clone()),
            None => report.unchanged += 1,
        }
        report.paused.extend(is_paused.then_some(subject));
        Ok(())
    }
}

/// Adds the durable definitions of all virtual hosts, or of one.
pub(super) fn export(
    bridges: &Bridges,
    vhost: Option<&str>,
    with_secrets: bool,
    export: &mut definitions::Definitions,
) -> Result<(), Fault> {
    for component in Component::ALL {
        let mut all = bridges.definitions().list(component, with_secrets);
        all.retain(|it| it.is_durable && vhost.is_none_or(|vhost| *vhost == *it.key.0));
        let masked = all.iter().filter(|it| it.is_masked).map(|it| &it.key);
        export.incomplete.extend(masked.map(|(vhost, name)| {
            format!("the password of {} '{name}' in virtual host '{vhost}'", component.name())
        }));
        let ownerless = all.iter().filter(|it| it.restricted_to.as_deref() == Some("")).map(|it| &it.key);
        export.incomplete.extend(ownerless.map(|(vhost, name)| {
            format!("{} '{name}' in virtual host '{vhost}', whose owner has no access", component.name())
        }));
        let exported = all.into_iter().map(|it| ExportedParameter {
            fairlead_owner: it.restricted_to.as_deref().map(str::to_owned),
            parameter: parameters::of_bridge(component, it),
            fairlead_limits: None,
        });
        // RabbitMQ rejects a file with an unknown component, but ignores an unknown section.
        let section =
            if component.is_parameter() { &mut export.parameters } else { &mut export.fairlead_bridges };
        section.extend(Serialised::all(exported)?);
    }
    Ok(())
}
