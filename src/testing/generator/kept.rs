//! The plans in `known`. Each is a known failure, guards the fix of one, or shows that a planted bug is found.

use crate::plan::Plan;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;

/// The contents of a plan's file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kept {
    /// The fault that the plan shows, and the issue that owns it.
    pub fault: String,
    /// The conditions with which the plan still fails, which are not reported for seeds. It is empty after the fix.
    pub fails_with: BTreeSet<String>,
    pub plan: Plan,
}

impl Kept {
    pub fn read(file: &Path) -> Result<Kept, Box<dyn Error>> {
        let parse = || {
            let kept: Kept =
                serde_json::from_str(std::fs::read_to_string(file)?.trim_start_matches('\u{feff}'))?;
            kept.plan.validate()?;
            Ok::<_, Box<dyn Error>>(kept)
        };
        parse().map_err(|error| format!("{}: {error}", file.display()).into())
    }

    /// JSON with one line for each queue, client and step.
    pub fn to_text(&self) -> serde_json::Result<String> {
        let mut text = serde_json::to_string(self)?;
        for key in ["fails_with", "plan", "queues", "clients", "steps"] {
            text = text.replacen(&format!(",\"{key}\":"), &format!(",\n\"{key}\":"), 1);
        }
        let (queues, clients) = (self.plan.queues.iter(), self.plan.clients.iter());
        let items = queues.map(serde_json::to_string).chain(clients.map(serde_json::to_string));
        let mut at = 0;
        for item in items.chain(self.plan.steps.iter().map(serde_json::to_string)) {
            let item = item?;
            at += text[at..].find(&item).unwrap_or(0);
            text.insert_str(at, "\n  ");
            at += "\n  ".len() + item.len();
        }
        Ok(text + "\n")
    }
}

/// Whether a kept plan without a planted bug fails with this condition.
pub fn is_known(kept: &[(String, Kept)], condition: &str) -> bool {
    kept.iter().any(|(_, kept)| kept.plan.bug.is_none() && kept.fails_with.contains(condition))
}

/// All plans of the directory, by their names.
pub fn read_all(directory: &Path) -> Result<Vec<(String, Kept)>, Box<dyn Error>> {
    let mut files =
        std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|it| it == "json"));
    files.sort();
    files.iter().map(|file| Ok((file.display().to_string(), Kept::read(file)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_survives_its_file() {
        for plan in (0..50).map(crate::draw::plan) {
            let text = Kept { fault: String::new(), fails_with: BTreeSet::new(), plan: plan.clone() }
                .to_text()
                .unwrap();
            assert_eq!(serde_json::from_str::<Kept>(&text).unwrap().plan, plan);
            assert!(text.lines().count() > plan.steps.len() + plan.clients.len());
        }
    }
}
