//! The memory limit, the thresholds for messages, and detection of the machine's memory size.

use crate::config::yaml::node::Value;
use crate::config::yaml::problem::Place;
use crate::config::yaml::section::Section;
use crate::config::yaml::units::{self, show_bytes};
use crate::config::yaml::values::{Parsed, automatic, boolean, size, unexpected};
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

/// The memory size that is assumed if the system does not tell it, in bytes.
const UNKNOWN_MEMORY: u64 = 1 << 30;
/// Version 1 of control groups shows the lack of a limit as a number above this one.
const NO_LIMIT_FROM: u64 = 1 << 62;

/// A limit above which something happens. Its `Debug` form appears in log lines about a reload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// A percentage of the memory limit, 1 to 100.
    Percent(u8),
    /// A number of bytes.
    Bytes(u64),
}

impl fmt::Debug for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Mark::Percent(percent) => write!(f, "{percent}%"),
            Mark::Bytes(bytes) => f.write_str(&show_bytes(bytes)),
        }
    }
}

impl Default for Mark {
    fn default() -> Mark {
        Mark::Percent(100)
    }
}

impl Mark {
    /// The threshold in bytes, with a memory limit of `memory` bytes.
    #[must_use]
    pub fn bytes(self, memory: u64) -> u64 {
        match self {
            Mark::Percent(percent) => memory / 100 * u64::from(percent),
            Mark::Bytes(bytes) => bytes,
        }
    }
}

/// The section `memory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryMarks {
    /// The bytes that the process may use. `None` stands for `auto`.
    pub limit: Option<u64>,
    /// Whether transient messages go to disk when memory is short.
    pub spill_transient: bool,
    /// How many bytes a durable queue keeps in memory.
    pub queue: u64,
    /// Above this limit, queues move messages to the disk if they can.
    pub page_out_above: Mark,
    /// Above this limit, publishers are stopped.
    pub stop_publishers_above: Mark,
}

impl MemoryMarks {
    /// The bytes that the process may use: the configured limit, unless the system allows less.
    #[must_use]
    pub fn effective_limit(&self) -> u64 {
        self.limit.into_iter().chain(machine_memory()).min().unwrap_or(UNKNOWN_MEMORY)
    }

    pub(super) fn read(section: &Section) -> MemoryMarks {
        let mut marks = MemoryMarks {
            limit: section.required("limit", automatic(size((64 << 20)..=(1 << 50)))),
            spill_transient: section.required("spill_transient", boolean),
            queue: section.required("queue", size((64 << 10)..=(64 << 30))),
            page_out_above: section.required("page_out_above", mark),
            stop_publishers_above: section.required("stop_publishers_above", mark),
        };
        let keys = ["page_out_above", "stop_publishers_above"];
        let is_default = |key| *section.place_of(key) == Place::BuiltIn;
        match (marks.page_out_above, marks.stop_publishers_above) {
            (Mark::Percent(first), Mark::Percent(second)) if first > second => {
                let text =
                    format!("page_out_above is {first}%, expected at most stop_publishers_above ({second}%)");
                section.conflict(keys, text);
            }
            (Mark::Bytes(first), Mark::Bytes(second)) if first > second => {
                let (first, second) = (show_bytes(first), show_bytes(second));
                let text =
                    format!("page_out_above is {first}, expected at most stop_publishers_above ({second})");
                section.conflict(keys, text);
            }
            (Mark::Percent(_), Mark::Percent(_)) | (Mark::Bytes(_), Mark::Bytes(_)) => {}
            (Mark::Percent(_), Mark::Bytes(stop)) if is_default(keys[0]) => {
                marks.page_out_above = Mark::Bytes((stop / 10 * 7).max(1))
            }
            (Mark::Bytes(_), Mark::Percent(_)) if is_default(keys[1]) => {}
            // Which limit is lower depends on the machine, but whether a configuration is valid must not
            // depend on it.
            (Mark::Percent(_), Mark::Bytes(_)) | (Mark::Bytes(_), Mark::Percent(_)) => {
                section.conflict(
                    keys,
                    "page_out_above and stop_publishers_above mix a size and a percentage, expected two \
                     sizes or two percentages",
                );
            }
        }
        marks
    }
}

fn mark(value: &Value) -> Parsed<Mark> {
    let mark = match value {
        Value::Integer(bytes) => u64::try_from(*bytes).ok().map(Mark::Bytes),
        Value::Text(text) => {
            units::percent(text).map(Mark::Percent).or_else(|| units::bytes(text).map(Mark::Bytes))
        }
        _ => None,
    };
    mark.filter(|mark| *mark != Mark::Bytes(0))
        .ok_or_else(|| unexpected(value, "a size such as 2 GiB, or a percentage from 1% to 100%"))
}

/// The memory that this process may use, in bytes: that of the machine, or less if a control group or `ulimit -d` says so.
/// `None` if the system does not tell.
#[must_use]
pub fn machine_memory() -> Option<u64> {
    let machine = total(&fs::read_to_string("/proc/meminfo").ok()?)?;
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let data_limit = rustix::process::getrlimit(rustix::process::Resource::Data).current;
    Some(group_limits(Path::new("/sys/fs/cgroup"), &groups).chain(data_limit).fold(machine, u64::min))
}

/// The file in which the process's control group counts its socket buffers. Version 1 counts them only if it was told to.
#[must_use]
pub fn socket_statistics() -> Option<PathBuf> {
    socket_statistics_in(Path::new("/sys/fs/cgroup"), &fs::read_to_string("/proc/self/cgroup").ok()?)
}

/// Only the process's own group is used, and only if it has a limit. Any other group also counts other programs.
fn socket_statistics_in(root: &Path, groups: &str) -> Option<PathBuf> {
    groups.lines().find_map(|line| {
        let (root, group, limit, file) = match line.split_once(':')?.1.split_once(":/")? {
            ("", group) => (root.to_owned(), group, "memory.max", "memory.stat"),
            ("memory", group) => {
                (root.join("memory"), group, "memory.limit_in_bytes", "memory.kmem.tcp.usage_in_bytes")
            }
            _ => return None,
        };
        let folder = Some(root.join(group)).filter(|it| it.is_dir()).unwrap_or(root);
        let limit: u64 = fs::read_to_string(folder.join(limit)).ok()?.trim().parse().ok()?;
        (limit < NO_LIMIT_FROM).then(|| folder.join(file))
    })
}

/// Reads `MemTotal` from /proc/meminfo, in bytes.
fn total(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The memory limits of the control groups in `/proc/self/cgroup` and of all groups above them, both the hard
/// limits and those above which the system slows processes down. In a container, the files of its own group
/// are often at the root.
fn group_limits(root: &Path, groups: &str) -> impl Iterator<Item = u64> {
    let group_folders = groups.lines().filter_map(|line| {
        let mut fields = line.splitn(3, ':').skip(1);
        let (controllers, group) = (fields.next()?, fields.next()?);
        let (folder, files) = match controllers {
            "" => (root.to_owned(), &["memory.max", "memory.high"][..]),
            "memory" => (root.join("memory"), &["memory.limit_in_bytes"][..]),
            _ => return None,
        };
        Some((folder, group.trim_start_matches('/').to_owned(), files))
    });
    group_folders.flat_map(|(folder, group, files)| {
        let above = Path::new(&group).ancestors().map(|group| folder.join(group));
        let files = above.flat_map(|folder| files.iter().map(move |file| folder.join(file)));
        files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).collect::<Vec<u64>>()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentage_is_of_the_machine() {
        assert_eq!(Mark::Percent(50).bytes(4000), 2000);
        assert_eq!(Mark::Bytes(7).bytes(4000), 7);
    }

    #[test]
    fn the_machine_says_how_much_memory_it_has() {
        assert_eq!(total("MemTotal:       16384 kB\nMemFree: 1 kB\n"), Some(16_777_216));
        assert_eq!(total("MemFree: 1 kB\n"), None);
        assert!(machine_memory().is_none_or(|bytes| bytes > 1 << 20));
    }

    #[test]
    fn the_smallest_limit_of_a_group_and_those_above_holds() {
        let root = std::env::temp_dir().join(format!("fairlead-cgroup-{}", std::process::id()));
        let group = root.join("slice/service");
        fs::create_dir_all(&group).unwrap();
        fs::write(group.join("memory.max"), "max\n").unwrap();
        fs::write(group.join("memory.high"), "524288\n").unwrap();
        fs::write(root.join("slice/memory.max"), "1048576\n").unwrap();
        let limits: Vec<_> = group_limits(&root, "0::/slice/service\n1:cpu:/elsewhere\n").collect();
        fs::remove_dir_all(&root).unwrap();
        assert_eq!(limits, [524_288, 1_048_576]);
    }
}
