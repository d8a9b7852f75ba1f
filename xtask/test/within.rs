//! Runs a process with a timeout. At the deadline the process and its children are killed, so that its log
//! shows what it was doing.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::param::clock_ticks_per_second;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};

/// How often the program is looked at.
const POLL: Duration = Duration::from_millis(20);

/// Runs `command` in a process group of its own. Returns its status and its [`cpu_time`], or `None` if it was killed at
/// the deadline.
///
/// # Errors
/// It could not be started, or not be waited for.
pub fn run_within(command: &mut Command, limit: Duration) -> io::Result<Option<(ExitStatus, Duration)>> {
    let mut child = command.process_group(0).spawn()?;
    // Ctrl-C does not reach another process group. The guard interrupts it if this process dies and so closes the pipe.
    let mut guard = Command::new("sh");
    guard.args(["-c", "read -r _; kill -s INT -- \"-$0\"", &child.id().to_string()]);
    let mut guard =
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn()?;
    let status = wait(&mut child, limit);
    guard.kill()?;
    guard.wait()?;
    status
}

fn wait(child: &mut Child, limit: Duration) -> io::Result<Option<(ExitStatus, Duration)>> {
    let (pid, end) = (Pid::from_child(child), Instant::now() + limit);
    // The process is not reaped yet, so that its CPU time can still be read.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    loop {
        if waitid(WaitId::Pid(pid), options)?.is_some() {
            let cpu_time = cpu_time(child);
            return Ok(Some((child.wait()?, cpu_time)));
        }
        if Instant::now() >= end {
            kill_process_group(pid, Signal::KILL)?;
            child.wait()?;
            return Ok(None);
        }
        std::thread::sleep(POLL);
    }
}

/// The CPU time of a process and of the children that it has waited for. It is zero on a system without `/proc`.
pub fn cpu_time(process: &Child) -> Duration {
    let statistics = std::fs::read_to_string(format!("/proc/{}/stat", process.id())).unwrap_or_default();
    // Fields 14 to 17 of proc_pid_stat(5). Field 2 is the name in parentheses, which may contain anything.
    let fields = statistics.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(4);
    let ticks: u64 = fields.filter_map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * 1000 / clock_ticks_per_second())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_runs_for_ever_is_killed_with_its_children_and_the_rest_is_not() {
        let mut quick = Command::new("sh");
        let status = run_within(quick.args(["-c", "exit 3"]), Duration::from_secs(60)).unwrap();
        assert_eq!(status.and_then(|(status, _)| status.code()), Some(3));
        let mut endless = Command::new("sh");
        endless.args(["-c", "sleep 600 & wait"]);
        assert_eq!(run_within(&mut endless, Duration::from_millis(100)).unwrap(), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_cpu_time_includes_children() {
        let mut busy = Command::new("sh");
        busy.args(["-c", "(ulimit -c 0; ulimit -t 1; while :; do :; done) 2>/dev/null; exit 0"]);
        let (_, cpu_time) =
            run_within(busy.stderr(Stdio::null()), Duration::from_secs(300)).unwrap().unwrap();
        assert!(cpu_time > Duration::from_millis(500), "{cpu_time:?}");
    }
}
