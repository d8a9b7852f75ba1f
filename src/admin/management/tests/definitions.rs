//! Definitions that are exported and imported.

use super::Port;
use serde_json::{Value, json};

/// Definitions as RabbitMQ 3.13 exports them.
fn of_rabbitmq() -> Value {
    json!({
        "rabbit_version": "3.13.7", "rabbitmq_version": "3.13.7", "product_name": "RabbitMQ",
        "users": [{
            "name": "shopper", "password_hash": "iUqWIoxWWOtg9b/t6cbtf4mONgGFD718qJ3aXn0eWtTCbo+h",
            "hashing_algorithm": "rabbit_password_hashing_sha256", "tags": ["monitoring"], "limits": { "max-channels": 5 },
        }],
        "vhosts": [{ "name": "/" }, { "name": "shop", "description": "orders", "tags": [], "metadata": {} }],
        "permissions": [{ "user": "shopper", "vhost": "shop", "configure": "^a", "write": ".*", "read": ".*" }],
        "topic_permissions": [{ "user": "shopper", "vhost": "shop", "exchange": "events", "write": "^a", "read": "" }],
        "parameters": [{ "vhost": "/", "component": "shovel", "name": "up", "value": {} }],
        "global_parameters": [{ "name": "cluster_name", "value": "rabbit@old" }],
        "policies": [
            { "vhost": "shop", "name": "long", "pattern": "^(?!amq)", "apply-to": "queues", "priority": 1,
              "definition": { "max-length": 1000, "ha-mode": "all" } },
            { "vhost": "shop", "name": "mirrored", "pattern": "", "apply-to": "all", "priority": 0,
              "definition": { "ha-mode": "all" } },
        ],
        "exchanges": [{ "name": "events", "vhost": "shop", "type": "topic", "durable": true, "auto_delete": false,
                        "internal": false, "arguments": {} }],
        "queues": [{ "name": "orders", "vhost": "shop", "durable": true, "auto_delete": false,
                     "arguments": { "x-queue-type": "quorum", "x-max-length": 5 } }],
        "bindings": [{ "source": "events", "vhost": "shop", "destination": "orders", "destination_type": "queue",
                       "routing_key": "order.#", "arguments": {} }],
    })
}

fn export(port: &Port) -> Value {
    port.ask_as_guest("GET /api/definitions", "").json
}

#[test]
fn an_export_of_rabbitmq_is_imported_whole_and_comes_back() {
    let port = Port::new(|_, _| {});
    let file = of_rabbitmq().to_string();
    let mut looked = port.ask_as_guest("POST /api/definitions?dry_run=true", &file);
    assert_eq!(looked.json.as_object_mut().unwrap().remove("preview").unwrap()["destructive"], false);
    assert_eq!(looked.json["made"].as_array().unwrap().len(), 11, "{looked:?}");
    assert_eq!(export(&port)["queues"], json!([]), "nothing is made by looking");
    let imported = port.ask_as_guest("POST /api/definitions", &file);
    assert_eq!((imported.status, &imported.json), (200, &looked.json));
    let left_out = imported.json["left_out"].to_string();
    for expected in ["ha-mode of policy 'mirrored'", "shovel 'up' in virtual host '/': src-uri is missing"] {
        assert!(left_out.contains(expected), "{left_out}");
    }
    let exported = export(&port);
    let wanted = of_rabbitmq();
    for section in
        ["exchanges", "queues", "bindings", "permissions", "topic_permissions", "global_parameters"]
    {
        assert_eq!(exported[section], wanted[section], "{section}");
    }
    assert_eq!(exported["policies"][0]["definition"], json!({ "max-length": 1000, "ha-mode": "all" }));
    let again = port.ask_as_guest("POST /api/definitions", &exported.to_string()).json;
    assert_eq!(
        (&again["made"], &again["changed"], &again["differing"]),
        (&json!([]), &json!([]), &json!([]))
    );
}

#[test]
fn definitions_that_cannot_all_be_made_change_nothing() {
    let port = Port::new(|_, _| {});
    let before = export(&port);
    let mut no_source = of_rabbitmq();
    no_source["bindings"][0]["source"] = json!("nowhere");
    let refused = port.ask_as_guest("POST /api/definitions", &no_source.to_string());
    assert!(refused.status == 400 && refused.reason().starts_with("bindings[0]: "), "{refused:?}");
    let mut stream = of_rabbitmq();
    stream["queues"][0]["arguments"]["x-max-length"] = json!(-1);
    let wrong = port.ask_as_guest("POST /api/definitions", &stream.to_string());
    assert!(wrong.json["reason"].as_str().unwrap().starts_with("queues[0]: "), "{wrong:?}");
    for other in ["[]", "{}", "{\"queues\": 1}", "{\"queues\": [1]}"] {
        assert_eq!(port.ask_as_guest("POST /api/definitions", other).status, 400, "{other}");
    }
    assert_eq!(export(&port), before);
}

#[test]
fn a_queue_that_differs_stays_and_is_told() {
    let port = Port::new(|_, _| {});
    assert_eq!(port.ask_as_guest("PUT /api/queues/%2F/q", "").status, 201);
    let of_host = json!({ "queues": [{ "name": "q", "durable": true }, { "name": "r", "durable": true }] });
    let imported = port.ask_as_guest("POST /api/definitions/%2F", &of_host.to_string()).json;
    assert_eq!(imported["differing"], json!(["queue 'q' in virtual host '/'"]));
    assert_eq!(imported["made"], json!(["queue 'r' in virtual host '/'"]));
    let exported = port.ask_as_guest("GET /api/definitions/%2F", "").json;
    assert_eq!(
        exported["queues"][0],
        json!({ "name": "q", "durable": false, "auto_delete": false, "arguments": {} })
    );
    assert!(exported.get("users").is_none());
}

#[test]
fn a_fault_at_the_end_leaves_passwords_alone_and_a_dry_run_finds_it() {
    let port = Port::new(|_, _| {});
    let mut file = of_rabbitmq();
    file["users"][0]["name"] = json!("guest");
    let refused = port.ask_as_guest("POST /api/definitions?dry_run=true", &file.to_string());
    assert!(refused.reason().starts_with("users[0]: user 'guest': the number of other administrators"));
    file["users"][0]["tags"] = json!(["administrator"]);
    for query in ["", "?dry_run=true"] {
        let refused = port.ask_as_guest(&format!("POST /api/definitions{query}"), &format!("\u{feff}{file}"));
        assert_eq!(refused.reason(), "topic_permissions[0]: there is no user 'shopper'");
    }
    for address in ["?dry-run=true", "/%2F"] {
        let refused =
            port.ask_as_guest(&format!("POST /api/definitions{address}"), &of_rabbitmq().to_string());
        assert_eq!(refused.status, 400, "{address}");
    }
    let exported = export(&port);
    assert_eq!(exported["queues"], json!([]));
    // The file would have replaced the password by a hash.
    assert!(exported["users"][0]["fairlead_scram"].is_string(), "{exported}");
}
