//! The first requests that RabbitMQ's tools send.

use super::*;
use serde_json::json;

#[test]
fn tools_find_the_node_and_where_clients_come_in() {
    let port = Port::new(|_, _| {});
    let overview = port.ask_as_guest("GET /api/overview", "").json;
    let listener = &overview["listeners"][0];
    let expected =
        json!({"node": "fairlead@mq1", "protocol": "amqp", "ip_address": "127.0.0.1", "port": 40000});
    assert_eq!(*listener, expected);
    assert_eq!(overview["message_stats"]["deliver_get"], 0);
    let nodes = port.ask_as_guest("GET /api/nodes", "").json;
    assert_eq!(nodes.as_array().map(Vec::len), Some(1));
    assert_eq!((&nodes[0]["name"], &nodes[0]["running"]), (&json!("fairlead@mq1"), &json!(true)));
    for number in ["uptime", "mem_used", "mem_limit", "fd_used", "fd_total", "sockets_used"] {
        assert!(nodes[0][number].is_u64(), "{number}: {nodes}");
    }
    assert_eq!(port.ask_as_guest("GET /api/nodes/fairlead@mq1", "").json["name"], "fairlead@mq1");
    let none = port.ask_as_guest("GET /api/nodes/rabbit@mq1", "");
    assert_eq!((none.status, none.reason()), (404, "no node 'rabbit@mq1'"));
}

#[test]
fn a_queue_tells_its_rates_and_what_its_consumers_acknowledge() {
    let port = Port::new(|_, _| {});
    assert_eq!(port.ask_as_guest("PUT /api/queues/%2F/q", "{}").status, 201);
    let stats = &port.ask_as_guest("GET /api/queues/%2F/q", "").json["message_stats"];
    assert_eq!(stats["deliver"], 0);
    for count in ["publish", "deliver_get", "ack"] {
        assert_eq!(stats[format!("{count}_details")], json!({ "rate": 0.0 }), "{count}");
    }
}
