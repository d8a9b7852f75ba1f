//! Reads the memory usage of this process from the OS.

/// The memory that the process has in RAM, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resident {
    pub(crate) all: u64,
    /// The part that comes from files: the program and its libraries.
    pub(crate) code: u64,
}

/// The resident memory, if the system tells it.
pub(crate) fn resident() -> Option<Resident> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let bytes = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        Some(line.strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
    };
    Some(Resident { all: bytes("VmRSS:")?, code: bytes("RssFile:").unwrap_or(0) })
}
