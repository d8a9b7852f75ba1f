//! Finds and deletes the backups in a location. A backup is complete if it has a valid manifest and all its parts.

use super::manifest::{
    self, Header, MANIFEST, Manifest, OWNER, PARTS_PREFIX, Part, Summary, damaged, is_name,
};
use super::outcome::{Failure, Reason, printable};
use super::storage::{self, Storage};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct Repository {
    pub(super) storage: Arc<dyn Storage>,
}

/// The backups that have a manifest.
#[derive(Default)]
pub(super) struct Inventory {
    /// Oldest first.
    pub(super) complete: Vec<Summary>,
    /// Why each of the others cannot be restored, with its description if the manifest is valid.
    pub(super) unusable: Vec<(Failure, Option<Summary>)>,
}

impl Inventory {
    pub(super) fn warn_about_unusable(&self) {
        for (failure, _) in &self.unusable {
            eprintln!("warning: {}", printable(&failure.message));
        }
    }
}

fn is_about_contents(failure: &Failure) -> bool {
    matches!(failure.reason, Reason::BackupArchived | Reason::BackupDamaged | Reason::BackupUnsupported)
}

impl Repository {
    pub(super) fn open(location: &str) -> Result<Repository, Failure> {
        Ok(Repository { storage: storage::open(location)? })
    }

    fn names(&self) -> Result<impl Iterator<Item = String>, Failure> {
        Ok(self.storage.list("")?.directories.into_iter().filter(|name| is_name(name)))
    }

    /// The manifest of a backup, or `None` if it has none.
    pub(super) fn manifest(&self, name: &str) -> Result<Option<Manifest>, Failure> {
        let key = format!("{name}/{MANIFEST}");
        let mut bytes = self.storage.get(&key)?;
        // Parts without a manifest are deleted, so one response is not enough evidence that it is missing.
        if bytes.is_none() && self.storage.list(name)?.objects.iter().any(|(object, _)| object == MANIFEST) {
            let contradiction =
                || Reason::StorageError.because(format!("the storage lists {key}, but does not return it"));
            bytes = Some(self.storage.get(&key)?.ok_or_else(contradiction)?);
        }
        bytes.map(|bytes| Manifest::parse(name, &bytes)).transpose()
    }

    /// Checks that all parts exist and have their sizes, without reading them.
    pub(super) fn check_parts(&self, name: &str, manifest: &Manifest) -> Result<(), Failure> {
        let stored = BTreeMap::from_iter(self.storage.list(&format!("{name}/{}", manifest.parts))?.objects);
        for part in manifest::parts_of(&manifest.files) {
            let (key, expected) = (manifest::part_name(part.number), part.length);
            match stored.get(&key) {
                None => return Err(damaged(name, format!("part {key} is missing"))),
                Some(size) if *size != expected => {
                    return Err(damaged(name, format!("part {key} has {size} bytes, expected {expected}")));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Reads one part of a backup, and compares its checksum.
    pub(super) fn read_part(
        &self,
        (name, manifest): (&str, &Manifest),
        part: Part,
    ) -> Result<Vec<u8>, Failure> {
        let (bytes, damage) = self.read_part_as_it_is((name, manifest), part)?;
        damage.map_or(Ok(bytes), Err)
    }

    /// Reads what the storage has of a part, and says what is wrong with that.
    pub(super) fn read_part_as_it_is(
        &self,
        (name, manifest): (&str, &Manifest),
        part: Part,
    ) -> Result<(Vec<u8>, Option<Failure>), Failure> {
        let key = manifest::part_name(part.number);
        let Some(mut bytes) = self.storage.get(&format!("{name}/{}/{key}", manifest.parts))? else {
            return Ok((Vec::new(), Some(damaged(name, format!("part {key} is missing")))));
        };
        let expected = &manifest.files[part.file].sha256[(part.offset / manifest::PART_BYTES) as usize];
        let is_intact = bytes.len() as u64 == part.length && manifest::checksum(&bytes) == *expected;
        bytes.truncate(part.length as usize);
        Ok((bytes, (!is_intact).then(|| damaged(name, format!("the checksum of part {key} does not match")))))
    }

    pub(super) fn inventory(&self) -> Result<Inventory, Failure> {
        let mut inventory = Inventory::default();
        for name in self.names()? {
            let (checked, summary) = match self.manifest(&name) {
                Ok(None) => continue,
                Ok(Some(manifest)) => (self.check_parts(&name, &manifest), Some(manifest.summary(&name))),
                Err(failure) => (Err(failure), None),
            };
            match checked {
                Ok(()) => inventory.complete.extend(summary),
                Err(failure) if is_about_contents(&failure) => inventory.unusable.push((failure, summary)),
                Err(failure) => return Err(failure),
            }
        }
        inventory.complete.sort_by(|a, b| (&a.started_at, &a.name).cmp(&(&b.started_at, &b.name)));
        Ok(inventory)
    }

    /// Deletes the backups with the source and data of `own` that are older than the newest `keep` complete ones,
    /// except `own`.
    pub(super) fn prune(&self, inventory: Inventory, own: &Summary, keep: usize) -> Result<(), Failure> {
        let Inventory { mut complete, unusable } = inventory;
        complete.retain(|backup| own.is_same_series(backup));
        let Some(excess) = complete.len().checked_sub(keep) else { return Ok(()) };
        let broken = unusable.iter().filter_map(|(_, backup)| backup.as_ref());
        let broken =
            broken.filter(|it| own.is_same_series(it) && it.started_at < complete[excess].started_at);
        for Summary { name, .. } in complete[..excess].iter().chain(broken).filter(|it| it.name != own.name) {
            let Some(manifest) = self.manifest(name)? else { continue };
            eprintln!("deleting the old backup {name}");
            // If this is interrupted, the parts are leftovers, which the next backup deletes.
            self.storage.delete(name, &[MANIFEST.to_owned()])?;
            self.delete_parts(name, &manifest.parts)?;
        }
        Ok(())
    }

    /// Deletes the parts of this owner that no manifest refers to. No other backup of that owner may be running.
    pub(super) fn sweep(&self, own: &Header, own_parts: &str) -> Result<(), Failure> {
        for name in self.names()? {
            let mut attempts = self.storage.list(&name)?.directories;
            attempts.retain(|parts| parts.starts_with(PARTS_PREFIX) && is_name(parts) && parts != own_parts);
            if attempts.is_empty() {
                continue;
            }
            let used = match self.manifest(&name) {
                Err(failure) if is_about_contents(&failure) => continue,
                manifest => manifest?.map(|manifest| manifest.parts),
            };
            for parts in attempts.iter().filter(|parts| Some(*parts) != used.as_ref()) {
                let owner = match self.storage.get(&format!("{name}/{parts}/{OWNER}")) {
                    Err(failure) if is_about_contents(&failure) => continue,
                    owner => owner?,
                };
                if owner.and_then(|bytes| serde_json::from_slice(&bytes).ok()).is_some_and(|it| own.owns(&it))
                {
                    eprintln!("deleting the leftovers in {name}/{parts}");
                    self.delete_parts(&name, parts)?;
                }
            }
        }
        Ok(())
    }

    /// Deletes the objects of one attempt. The owner file is deleted last, so that a later sweep can continue.
    pub(super) fn delete_parts(&self, name: &str, parts: &str) -> Result<(), Failure> {
        let directory = format!("{name}/{parts}");
        let objects = self.storage.list(&directory)?.objects.into_iter().map(|(name, _)| name);
        let numbered =
            objects.filter(|name| is_name(name) && name.starts_with(|it: char| it.is_ascii_digit()));
        self.storage.delete(&directory, &Vec::from_iter(numbered))?;
        self.storage.delete(&directory, &[OWNER.to_owned()])
    }
}
