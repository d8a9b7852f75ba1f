//! A client that opens more connections than the process may have files.

use crate::socket::Socket;
use fairlead_tests::Broker;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::io::Read;
use std::net::{Shutdown, TcpStream};

#[test]
fn it_does_not_take_those_of_the_journal_and_of_probes() {
    let broker = Broker::start_with("topology: {queues: [{name: q}]}\n").expect("a broker");
    let process = Pid::from_raw(broker.process().try_into().unwrap());
    let few = Rlimit { current: Some(200), maximum: Some(200) };
    prlimit(process, Resource::Nofile, few).unwrap();
    let mut publisher = Socket::open(&broker, 0);
    let idle: Vec<_> =
        (0..250).map(|_| TcpStream::connect(("127.0.0.1", broker.amqp_port())).unwrap()).collect();
    // Some segments of the journal.
    publisher.publish_many_for_good("q", &[7; 64 << 10], 3000);
    let health = ureq::get(format!("{}/health/ready", broker.http_url().unwrap())).call().unwrap();
    assert_eq!(health.status(), 200);
    for mut socket in idle {
        // The broker has the file back when it has closed its end. Those that it turned away are closed already.
        let _ = socket.shutdown(Shutdown::Write);
        let _ = socket.read_to_end(&mut Vec::new());
    }
    broker.await_log(|log| log.contains("connection rejected: the limit of open files is reached")).unwrap();
    Socket::open(&broker, 0);
}
