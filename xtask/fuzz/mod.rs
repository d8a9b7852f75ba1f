//! `cargo xtask fuzz`: builds the fuzz targets with libFuzzer's coverage flags on the stable compiler, and runs each
//! for a time from the committed corpus. New inputs go to `target/fuzz`; `--minimize` merges them into the corpus.

use std::fs;
use std::path::Path;
use std::process::Command;

use clap::Args;

use crate::machine;

/// What `cargo fuzz` would give a nightly compiler, without the sanitizers: there is no unsafe code in what
/// is fuzzed, so a panic is what a fault looks like.
const COVERAGE_FLAGS: &str = "--cfg fuzzing -Cpasses=sancov-module \
     -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
     -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares";
/// An explicit target keeps the flags off build scripts.
const PLATFORM: &str = "x86_64-unknown-linux-gnu";
/// The directory of the build, and of the logs, new inputs and failing inputs of each target.
const OUTPUT: &str = "target/fuzz";

/// What can go wrong.
#[derive(Debug, thiserror::Error)]
pub enum FuzzError {
    /// A file or a program could not be used.
    #[error("{what}: {source}")]
    Io {
        /// Which.
        what: String,
        /// Why.
        source: std::io::Error,
    },
    /// The targets did not compile.
    #[error("the fuzz targets do not build; see the compiler's words above")]
    Build,
    /// No such target.
    #[error("no fuzz target '{0}'; they are the files of fuzz/targets")]
    NoTarget(String),
    /// A target found a fault.
    #[error("fuzz target '{target}' failed; its log is {log}")]
    Fault {
        /// Which.
        target: String,
        /// Where its output is, the failing input's path included.
        log: String,
    },
}

/// Run the fuzz targets.
#[derive(Args)]
pub struct Arguments {
    /// Seconds for each target.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Only this target.
    #[arg(long)]
    target: Option<String>,
    /// Afterwards, replace the committed corpus by a smallest set of old and new inputs with the same coverage.
    #[arg(long)]
    minimize: bool,
}

/// Build and run.
///
/// # Errors
/// The first target that fails, by name.
pub fn run(arguments: &Arguments) -> Result<(), FuzzError> {
    let root = machine::root();
    let mut targets = targets(&root.join("fuzz/targets"))?;
    if let Some(only) = &arguments.target {
        targets.retain(|target| target == only);
        if targets.is_empty() {
            return Err(FuzzError::NoTarget(only.clone()));
        }
    }
    if !build(&root).status().map_err(|source| io(Path::new("cargo"), source))?.success() {
        return Err(FuzzError::Build);
    }
    for target in &targets {
        fuzz(&root, target, arguments.seconds)?;
        if arguments.minimize {
            minimize(&root, target)?;
        }
    }
    Ok(())
}

/// The names of the files in `folder`, in order.
fn targets(folder: &Path) -> Result<Vec<String>, FuzzError> {
    let entries = fs::read_dir(folder).map_err(|source| io(folder, source))?;
    let mut names: Vec<String> =
        entries.filter_map(|entry| Some(entry.ok()?.path().file_stem()?.to_str()?.to_owned())).collect();
    names.sort();
    Ok(names)
}

/// The command that builds the instrumented binary.
pub fn build(root: &Path) -> Command {
    let mut cargo = machine::cargo(root);
    cargo.args(["build", "--locked", "--quiet", "--profile", "sim", "--target", PLATFORM]);
    cargo.args(["--package", "fairlead-fuzz", "--features", "libfuzzer"]);
    cargo.env("RUSTFLAGS", COVERAGE_FLAGS).env("CARGO_TARGET_DIR", root.join(OUTPUT));
    cargo
}

fn fuzz(root: &Path, target: &str, seconds: u64) -> Result<(), FuzzError> {
    println!("fuzz {target}: {seconds} s ...");
    let seed = std::env::var("FAIRLEAD_SEED").unwrap_or_else(|_| "1".to_owned());
    let mut flags = vec![format!("-max_total_time={seconds}"), format!("-seed={seed}")];
    let dictionary = root.join("fuzz/dictionaries").join(target);
    flags.extend(dictionary.exists().then(|| format!("-dict={}", dictionary.display())));
    let output = libfuzzer(root, target, &flags, &["found"])?;
    println!(
        "fuzz {target}: {}",
        output.lines().find(|line| line.starts_with("Done ")).unwrap_or("no closing line")
    );
    Ok(())
}

fn minimize(root: &Path, target: &str) -> Result<(), FuzzError> {
    // Only new edges count. With their hit counts too, the corpus would be several times as large.
    libfuzzer(
        root,
        target,
        &["-set_cover_merge=1".to_owned(), "-use_counters=0".to_owned()],
        &["minimal", "found"],
    )?;
    let corpus = root.join("fuzz/corpus").join(target);
    fs::remove_dir_all(&corpus).map_err(|source| io(&corpus, source))?;
    fs::rename(root.join(OUTPUT).join(target).join("minimal"), &corpus).map_err(|source| io(&corpus, source))
}

/// Runs libFuzzer on these working directories and the committed corpus; it writes to the first. Returns its output.
fn libfuzzer(root: &Path, target: &str, flags: &[String], directories: &[&str]) -> Result<String, FuzzError> {
    let (binary, work) =
        (root.join(OUTPUT).join(PLATFORM).join("sim/fairlead-fuzz"), root.join(OUTPUT).join(target));
    for directory in directories {
        fs::create_dir_all(work.join(directory)).map_err(|source| io(&work, source))?;
    }
    let log = work.join("log");
    let status = Command::new(&binary)
        .args(flags)
        .args(["-max_len=8192", "-timeout=10", "-print_final_stats=1"])
        .args(directories)
        .arg(root.join("fuzz/corpus").join(target))
        .env("FAIRLEAD_FUZZ_TARGET", target)
        .current_dir(&work)
        .stderr(fs::File::create(&log).map_err(|source| io(&log, source))?)
        .status()
        .map_err(|source| io(&binary, source))?;
    if !status.success() {
        return Err(FuzzError::Fault { target: target.to_owned(), log: log.display().to_string() });
    }
    Ok(String::from_utf8_lossy(&fs::read(&log).map_err(|source| io(&log, source))?).into_owned())
}

fn io(what: &Path, source: std::io::Error) -> FuzzError {
    FuzzError::Io { what: what.display().to_string(), source }
}
