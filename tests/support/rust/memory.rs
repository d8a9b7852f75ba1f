//! The memory limit of a test's broker, and the peak that is compared with it.

use std::fs;

/// The environment variable that gives a broker the limit of the chart's default pod, and its value.
pub const MEMORY_LIMIT: (&str, &str) = ("FAIRLEAD_MEMORY_LIMIT", "512MiB");
/// The same limit in KiB.
pub const LIMIT_KIB: u64 = 512 * 1024;

/// The peak of a process's resident memory in KiB. Returns `None` if the process has exited.
pub fn peak_kib(process: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let (_, rest) = status.split_once("VmHWM:")?;
    rest.split_whitespace().next()?.parse().ok()
}
