//! A log that nobody reads: a terminal after Ctrl-S, or a container's log driver that hangs.

use crate::socket::Socket;
use fairlead_tests::until;
use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStderr, Command, Stdio};

/// A broker whose log is read up to "Broker running".
struct Unread {
    process: Child,
    _log: BufReader<ChildStderr>,
    port: u16,
}

impl Unread {
    fn start() -> Unread {
        let folder = std::env::temp_dir().join(format!("fairlead-unread-{}", std::process::id()));
        let mut command = Command::new(fairlead_tests::binary().unwrap());
        command.args(["--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir"]).arg(&folder);
        command.envs([fairlead_tests::MEMORY_LIMIT]);
        let mut process = command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut log = BufReader::new(process.stderr.take().unwrap());
        rustix::pipe::fcntl_setpipe_size(log.get_ref(), 4096).unwrap();
        let (mut port, mut line) = (0, String::new());
        while !line.contains("Broker running") {
            line.clear();
            assert_ne!(log.read_line(&mut line).unwrap(), 0, "it has ended");
            if let Some((_, number)) = line.split_once("Listening on TCP/TCP6 port ") {
                port = number.trim().parse().unwrap();
            }
        }
        // It is held open by the process.
        std::fs::remove_dir_all(&folder).unwrap();
        Unread { process, _log: log, port }
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn clients_and_a_stop_do_not_wait_for_it() {
    let mut broker = Unread::start();
    // Some 150 bytes of log each.
    for _ in 0..60 {
        Socket::open_at(broker.port, 0);
    }
    let process = rustix::process::Pid::from_child(&broker.process);
    rustix::process::kill_process(process, rustix::process::Signal::TERM).unwrap();
    // The log stays unread, so a broker that waits for it never exits.
    assert!(until(|| broker.process.try_wait().unwrap()).is_some(), "the broker does not exit");
}
