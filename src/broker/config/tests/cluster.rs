//! Tests of the section `cluster`.

use super::read;
use crate::config::host_of;

#[test]
fn the_two_examples_are_nodes_of_one_cluster() {
    let files = [
        include_str!("../../../../config/cluster/c1.yaml"),
        include_str!("../../../../config/cluster/c2.yaml"),
    ];
    let [c1, c2] = files.map(|text| read(text).unwrap().cluster.unwrap());
    assert_eq!(c1.peers, c2.peers);
    assert_eq!([&c1.peers["c1"], &c1.peers["c2"]], [&c1.listen.to_string(), &c2.listen.to_string()]);
    assert_eq!(read("").unwrap().cluster, None);
}

#[test]
fn peers_have_host_names_or_addresses() {
    let text =
        "cluster: {name: a, listen: '[::]:1', secret_file: s, peers: {a: 'a.example:1', b: '[::1]:2'}}";
    let peers = read(text).unwrap().cluster.unwrap().peers;
    assert_eq!(peers.values().map(|address| host_of(address)).collect::<Vec<_>>(), ["a.example", "::1"]);
}

#[test]
fn an_error_about_all_peers_has_its_line() {
    let error =
        read("cluster:\n  name: a\n  peers: {a: 'localhost:1', b: 'localhost:1'}").unwrap_err().to_string();
    assert!(error.contains(":3:") && !error.contains("built-in"), "{error}");
}

#[test]
fn each_fault_is_named_once() {
    for (text, fault) in [
        ("{peers: {a: 'localhost:1'}}", "cluster.peers: set without cluster.name"),
        ("{name: a}", "cluster.name: \"a\" is not in cluster.peers"),
        ("{name: a b}", "cluster.name: the string \"a b\", expected a name"),
        ("{name: a, peers: {a: localhost}}", "cluster.peers.a: the string \"localhost\", expected HOST:PORT"),
        ("{name: a, peers: {a: '0.0.0.0:1'}}", "expected HOST:PORT"),
        ("{name: a, peers: {a: 'localhost:1', b: 'localhost:1'}}", "two nodes have the address localhost:1"),
        (
            "{name: a, peers: {a: 'a.example:1'}}",
            "a.example:1 is not a loopback address, expected cluster.secret_file",
        ),
        ("{NODE, listen: '[::]:1'}", "cluster.listen: [::]:1 is not a loopback address"),
        ("{NODE, listen: '127.0.0.1:5672'}", "is already used by listeners.amqp"),
        ("{advertise: ['tcp:a:1']}", "cluster.advertise: set without cluster.name"),
        (
            "{NODE, previous_secret_file: old}",
            "cluster.previous_secret_file: set without cluster.secret_file",
        ),
        ("{NODE, zone: 'a b'}", "cluster.zone: the string \"a b\", expected a name"),
        ("{NODE, advertise: ['a:1']}", "expected tcp:HOST:PORT or ssl:HOST:PORT"),
        ("{NODE, advertise: ['tcp:[::1]:1']}", "where HOST is a name or an IPv4 address"),
        ("{NODE, advertise: ['ssl:a:0']}", "expected tcp:HOST:PORT or ssl:HOST:PORT"),
        (
            "{NODE, advertise: ['tcp:a:1', 'tcp:a:2', 'tcp:a:3', 'tcp:a:4', 'tcp:a:5']}",
            "5 addresses, expected at most 4",
        ),
        ("{NODE, place: b}", "cluster.place: \"b\" is not in cluster.peers"),
        ("{NODE, node_timeout: 1 s}", "expected a duration from 3 s"),
        ("{NODE, tls: {certificate: c, key: k}}", "set without cluster.tls.authorities"),
        ("{NODE}\ndata_dir: ''", "data_dir: empty, expected a directory: a cluster node"),
        (
            "{NODE}\nlimits: {message_size: 4 GiB, incomplete_message_bytes: 5 GiB}",
            "at most 3 GiB in a cluster",
        ),
    ] {
        let text = format!("cluster: {}", text.replace("NODE", "name: a, peers: {a: 'localhost:1'}"));
        let error = read(&text).unwrap_err().to_string();
        assert!(error.contains(fault) && error.lines().count() == 1, "{text}: {error}");
    }
}
