//! Writes log lines on a dedicated thread.
//!
//! The reader of the log may be slow or blocked, for example a terminal after Ctrl-S. That must not block
//! clients or shutdown. Lines that do not fit into the buffer are dropped and counted, and the count is
//! logged later.

use parking_lot::{Condvar, Mutex};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;
use tracing_subscriber::fmt::MakeWriter;

use fairlead_cli::escape::{escaped, is_invisible};

/// The size of the buffer, in bytes.
const WAITING_MOST: usize = 1 << 20;
/// How long the thread rests after it has written. Lines that come meanwhile are written together, so that a
/// thousand new connections do not wake it a thousand times.
const GATHER: Duration = Duration::from_millis(1);
/// How much memory of the buffer is kept when it is empty, in bytes.
const KEPT: usize = 16 << 10;

/// The buffer between those who log and the thread that writes.
#[derive(Clone, Debug, Default)]
pub struct Output(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    waiting: Mutex<Waiting>,
    /// Notified when a line came, and when everything is written.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Waiting {
    text: Vec<u8>,
    /// The number of lost lines since the last report.
    lost: u64,
    /// Whether the thread is writing now.
    writing: bool,
}

impl Output {
    /// Starts a thread that writes all lines to `writer`.
    ///
    /// # Errors
    /// The system cannot start a thread.
    pub fn start(&self, mut writer: impl Write + Send + 'static) -> io::Result<()> {
        let output = self.clone();
        let work = move || {
            loop {
                output.write_to(&mut writer);
                std::thread::sleep(GATHER);
            }
        };
        std::thread::Builder::new().name("log".to_owned()).spawn(work).map(drop)
    }

    /// Waits for lines, and writes them.
    fn write_to(&self, writer: &mut impl Write) {
        let mut waiting = self.0.waiting.lock();
        waiting.writing = false;
        self.0.changed.notify_all();
        self.0.changed.wait_while(&mut waiting, |waiting| waiting.text.is_empty());
        waiting.writing = true;
        let text = std::mem::replace(&mut waiting.text, Vec::with_capacity(KEPT));
        drop(waiting);
        // If the reader is gone or the disk is full, there is nobody to tell.
        let _ = writer.write_all(&text);
        let lost = std::mem::take(&mut self.0.waiting.lock().lost);
        if lost > 0 {
            tracing::warn!(lines = lost, "log lines were dropped because the log output was blocked");
        }
    }

    /// Waits until everything is written, but not longer than `patience`.
    pub fn finish(&self, patience: Duration) {
        let mut waiting = self.0.waiting.lock();
        let is_busy = |waiting: &mut Waiting| waiting.writing || !waiting.text.is_empty();
        self.0.changed.wait_while_for(&mut waiting, is_busy, patience);
    }
}

impl MakeWriter<'_> for Output {
    type Writer = Output;

    fn make_writer(&self) -> Output {
        self.clone()
    }
}

/// Each call writes one whole line.
impl Write for Output {
    fn write(&mut self, given: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(given);
        let line = escaped(&text, is_invisible);
        let mut waiting = self.0.waiting.lock();
        if waiting.text.len() + line.len() <= WAITING_MOST {
            let is_first = waiting.text.is_empty();
            waiting.text.extend_from_slice(line.as_bytes());
            if is_first {
                self.0.changed.notify_all();
            }
        } else {
            waiting.lost += 1;
        }
        Ok(given.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, Sender, channel};

    /// A reader that reads only when it is told to.
    struct Slow {
        go_on: Receiver<()>,
        taken: Sender<String>,
    }

    impl Write for Slow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            // This ends with its test.
            let _ = self.go_on.recv();
            let _ = self.taken.send(String::from_utf8_lossy(bytes).into_owned());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn logging_does_not_wait_for_the_reader() {
        let (go_on, told) = channel();
        let (taken, read) = channel();
        let mut output = Output::default();
        output.start(Slow { go_on: told, taken }).unwrap();
        let line = format!("{}\n", "x".repeat(1023));
        output.write_all(line.as_bytes()).unwrap();
        while !output.0.waiting.lock().writing {
            std::thread::yield_now();
        }
        for _ in 0..4 * WAITING_MOST / line.len() {
            output.write_all(line.as_bytes()).unwrap();
        }
        assert!(output.0.waiting.lock().text.len() <= WAITING_MOST);
        assert!(output.0.waiting.lock().lost > 0);
        output.finish(Duration::from_millis(1));
        // The first line, and all that fitted into the buffer.
        go_on.send(()).unwrap();
        go_on.send(()).unwrap();
        let text: String = read.iter().take(2).collect();
        assert!(text.len() >= WAITING_MOST && text.lines().all(|it| it.len() == 1023), "{}", text.len());
        output.finish(Duration::from_secs(30));
        output.write_all(b"later\n").unwrap();
        go_on.send(()).unwrap();
        assert_eq!(read.recv().unwrap(), "later\n");
    }
}
