//! `fairlead ctl cluster backup`: starts a backup, and shows its progress on standard error.

use crate::api::{Api, CtlError};
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};

const PATH: &str = "cluster/backup";
const SHOW_EVERY: Duration = Duration::from_secs(2);

/// Returns the state of the finished backup, and a sentence about it.
pub(super) fn run(api: &Api, folder: &Path) -> Result<(Value, String), CtlError> {
    let folder = std::path::absolute(folder).map_err(|error| CtlError::Backup(error.to_string()))?;
    let name = folder.to_string_lossy();
    let mut shown = Instant::now();
    let state = api.run_to_end(PATH, &json!({ "folder": name }), |state| {
        if let (true, Some(total)) = (shown.elapsed() >= SHOW_EVERY, state["total_bytes"].as_u64()) {
            eprintln!("waiting: {} of {total} bytes are copied", state["copied_bytes"]);
            shown = Instant::now();
        }
    })?;
    match state["state"].as_str().filter(|_| state["folder"] == *name) {
        Some("done") => {
            Ok((state, format!("each running node has copied its data to {name} on its machine\n")))
        }
        Some("failed") => Err(CtlError::Backup(state["reason"].as_str().unwrap_or_default().to_owned())),
        _ => Err(api.unexpected("the response does not describe this backup")),
    }
}
