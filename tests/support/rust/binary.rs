//! Where the broker's binary is: `FAIRLEAD_BIN`, or built here, once a test process.
//!
//! `cargo test` does not build another package's binary, and a stale one would test the past, so the build is
//! asked for again; it takes a moment when nothing has changed.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The path of the binary `fairlead`, or why there is none.
pub fn path() -> Result<PathBuf, String> {
    static PATH: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    PATH.get_or_init(|| env::var_os("FAIRLEAD_BIN").map_or_else(build, |path| Ok(path.into()))).clone()
}

/// The directory `<target>/<profile>` in which this test or example was built.
///
/// # Errors
/// The program has been moved out of it.
pub fn profile_folder() -> Result<PathBuf, String> {
    let this_test = env::current_exe().map_err(|error| format!("no path of this test: {error}"))?;
    // The layout below that directory is internal to Cargo.
    let folder = this_test.ancestors().find(|folder| folder.join("examples").is_dir());
    Ok(folder.ok_or("this test lies in no target folder")?.to_owned())
}

/// Builds the broker in the profile and target folder that this test was built in.
fn build() -> Result<PathBuf, String> {
    let profile_folder = profile_folder()?;
    let target_folder = profile_folder.parent().ok_or("this test lies in no target folder")?;
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")));
    command.args(["build", "--quiet", "--package", "fairlead-broker", "--target-dir"]).arg(target_folder);
    if let Some(profile) = profile_folder.file_name().filter(|name| *name != "debug") {
        command.arg("--profile").arg(profile);
    }
    let output = command.output().map_err(|error| format!("cargo does not start: {error}"))?;
    if !output.status.success() {
        return Err(format!("the broker does not build:\n{}", String::from_utf8_lossy(&output.stderr)));
    }
    Ok(profile_folder.join("fairlead"))
}
