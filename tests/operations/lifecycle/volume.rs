//! A small volume, as trials and Kubernetes have: publishers are not stopped while there is room, and all of it that the
//! broker does not keep back can be used again and again.

use crate::http::Http;
use crate::socket::Socket;
use fairlead_tests::Broker;
use std::process::Command;

const MIB: u64 = 1 << 20;

/// Whether this machine lets a process mount a file system for itself. Where it does not, the marks for each size of disk
/// are still held by the tests of the configuration.
fn may_mount() -> bool {
    let tried = Command::new("unshare").args(["--user", "--map-root-user", "--mount", "true"]).status();
    tried.is_ok_and(|status| status.success())
}

fn metric(broker: &Broker, name: &str) -> u64 {
    let page = Http::to(broker).ask("GET /metrics", &["Host: localhost"], "").body;
    let line = page.lines().find_map(|line| line.strip_prefix(&format!("{name} ")));
    line.unwrap_or_else(|| panic!("no {name}: {page}")).parse().unwrap()
}

#[test]
fn three_times_a_small_volume_goes_through_it_without_an_alarm() {
    if !may_mount() {
        eprintln!("not run: nobody may mount here");
        return;
    }
    let broker = Broker::start_on_volume(256, "topology: {queues: [{name: q}]}\n").expect("a broker");
    assert_eq!(metric(&broker, "fairlead_disk_free_limit_bytes"), 32 * MIB);
    let mut socket = Socket::open(&broker, 0);
    // 32 MiB wait in the queue each time.
    let body = vec![7; 64 << 10];
    for _ in 0..24 {
        socket.publish_many_for_good("q", &body, 512);
        let purged = broker.ctl(&["purge", "q"]).unwrap();
        assert!(purged.status.success(), "{}", String::from_utf8_lossy(&purged.stderr));
    }
    assert!(metric(&broker, "fairlead_journal_written_bytes_total") > 3 * 256 * MIB);
    assert_eq!(metric(&broker, "fairlead_disk_alarms_total"), 0, "{}", broker.log());
}
