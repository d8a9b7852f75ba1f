//! A start that takes its time: whoever asks over HTTP hears that the process lives, and how far it is.

use crate::folder::Folder;
use crate::http::{Answer, Http};
use crate::socket::Socket;
use fairlead_tests::Broker;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, Lines};
use std::path::Path;
use std::process::{Child, ChildStderr, Command, Stdio};

/// A process that starts, and one connection to its HTTP port. It ends with this value.
struct Start {
    process: Child,
    log: Lines<BufReader<ChildStderr>>,
    http: Http,
}

impl Start {
    fn on(folder: &Path) -> Start {
        let mut command = Command::new(fairlead_tests::binary().unwrap());
        command.args(["--amqp", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir"]).arg(folder);
        let mut process = command.stderr(Stdio::piped()).spawn().unwrap();
        let mut log = BufReader::new(process.stderr.take().unwrap()).lines();
        let address = find(&mut log, "HTTP listening on ").expect("a broker that starts");
        Start { process, log, http: Http::at(&address) }
    }

    fn ask(&mut self, path: &str) -> Answer {
        self.http.ask(&format!("GET {path}"), &["Host: localhost"], "")
    }

    /// Whether these words come in the log, before it ends.
    fn says(&mut self, words: &str) -> bool {
        find(&mut self.log, words).is_some()
    }
}

/// What stands behind these words in the log. The lines up to there are shown if the test fails.
fn find(log: &mut Lines<BufReader<ChildStderr>>, words: &str) -> Option<String> {
    log.map(Result::unwrap)
        .inspect(|line| eprintln!("{line}"))
        .find_map(|line| line.split_once(words).map(|(_, rest)| rest.to_owned()))
}

/// What a start gives that still reads its journal when it is asked: on a busy machine the first ones may be done by then.
fn while_it_reads<T>(folder: &Path, ask: impl Fn(&mut Start) -> Option<T>) -> (Start, T) {
    let mut starts = (0..50).map(|_| Start::on(folder));
    let found = starts.find_map(|mut start| ask(&mut start).map(|answer| (start, answer)));
    found.expect("a start that is asked in time")
}

impl Drop for Start {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn http_answers_while_the_journal_is_read() {
    let folder = Folder::new("recovery");
    let mut before = Broker::start_on(&folder.0).expect("a broker");
    let mut socket = Socket::open(&before, 0);
    socket.declare("q");
    // To read so many records takes far longer than a few time slices, for which a busy machine may hold up the test.
    socket.publish_many_for_good("q", b"a message", 200_000);
    before.signal(Signal::KILL).unwrap();
    before.wait().unwrap();

    // One that is told to stop meanwhile does so at once.
    let (mut stopped, ()) = while_it_reads(&folder.0, |start| {
        kill_process(Pid::from_child(&start.process), Signal::TERM).unwrap();
        start.says("Broker stopped before it had read its journal").then_some(())
    });
    assert!(stopped.process.wait().unwrap().success());

    let (mut start, [ready, live, queues]) = while_it_reads(&folder.0, |start| {
        let answers = ["/health/ready", "/health/live", "/api/queues"].map(|path| start.ask(path));
        (answers[2].status == 503).then_some(answers)
    });
    assert!(ready.status == 503 && ready.body.contains("\"reason\":\"recovering\""), "{ready:?}");
    assert_eq!(live.status, 200);
    assert!(queues.body.contains("\"error\":\"recovering\""), "{queues:?}");
    assert!(start.says("Broker running"));
    // Whoever has asked before is answered by the broker now.
    let (ready, queues) = (start.ask("/health/ready"), start.ask("/api/queues"));
    assert_eq!(ready.status, 200, "{ready:?}");
    assert!(queues.body.contains("\"messages_ready\":200000"), "{queues:?}");
}
