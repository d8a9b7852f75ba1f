//! Chooses the backup that `restore` or `verify` reads.

use super::identity;
use super::manifest::{self, Manifest, Summary};
use super::outcome::{Failure, Reason, shortened};
use super::repository::Repository;
use clap::Args;

#[derive(Args, Clone, Debug)]
#[group(skip)]
pub(super) struct Choice {
    /// The name of the backup [default: the newest complete one]
    #[arg(long)]
    name: Option<String>,
    /// Choose the newest backup of this source, as shown by `list`
    #[arg(long, value_name = "LABEL", conflicts_with = "name")]
    source: Option<String>,
}

impl Choice {
    pub(super) fn check(&self) -> Result<(), Failure> {
        self.name.as_deref().map_or(Ok(()), manifest::check_name)
    }

    /// Whether the options could have chosen this backup.
    pub(super) fn allows(&self, backup: &Summary) -> bool {
        self.name.as_ref().is_none_or(|name| *name == backup.name)
            && self.source.as_ref().is_none_or(|source| *source == backup.source)
    }

    /// The name and the manifest of a backup, and the warning about this choice that was printed. A backup that is
    /// chosen by its name may lack parts.
    pub(super) fn find(
        &self,
        repository: &Repository,
    ) -> Result<(String, Manifest, Option<String>), Failure> {
        let (name, warning) =
            self.name.clone().map_or_else(|| self.newest(repository), |name| Ok((name, None)))?;
        warning.iter().for_each(|warning| eprintln!("warning: {warning}"));
        let manifest = repository.manifest(&name)?.ok_or_else(|| {
            let location = repository.storage.location();
            Reason::BackupNotFound.because(format!("{location} has no complete backup with the name {name}"))
        })?;
        Ok((name, manifest, warning))
    }

    /// The name of the backup to restore by default, and a warning about that choice.
    fn newest(&self, repository: &Repository) -> Result<(String, Option<String>), Failure> {
        let inventory = repository.inventory()?;
        let is_wanted = |source: &String| self.source.as_ref().is_none_or(|wanted| wanted == source);
        let unusable =
            inventory.unusable.iter().filter(|(_, it)| it.as_ref().is_none_or(|it| is_wanted(&it.source)));
        let mut failures = unusable.map(|(failure, _)| failure);
        // A backup that a newer version has written is probably the newest, so an older one must be chosen by name.
        if let Some(failure) = failures.clone().find(|failure| failure.reason == Reason::BackupUnsupported) {
            return Err(failure
                .reason
                .because(format!("{}; --name chooses another backup", failure.message)));
        }
        let Some(newest) = inventory.complete.iter().rfind(|backup| is_wanted(&backup.source)) else {
            let of = self.source.as_ref().map(|source| format!(" of {source}")).unwrap_or_default();
            let none = format!("{} has no complete backup{of}", repository.storage.location());
            return Err(failures
                .next_back()
                .cloned()
                .unwrap_or_else(|| Reason::BackupNotFound.because(none)));
        };
        inventory.warn_about_unusable();
        let wanted = Vec::from_iter(inventory.complete.iter().filter(|backup| is_wanted(&backup.source)));
        // A rule may archive only large objects, so the archived backup can be the newer one.
        let archived = failures.rfind(|failure| failure.reason == Reason::BackupArchived);
        let archived = archived.map(|it| format!("a backup of unknown age was skipped: {}", it.message));
        Ok((
            newest.name.clone(),
            identity::check_default(newest, &wanted)?.or(archived).as_deref().map(shortened),
        ))
    }
}
