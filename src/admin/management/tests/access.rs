//! Which clients may do what, and from where.

use super::{APP, ELSEWHERE, GUEST, HERE, POLICYMAKER, Port, WATCHER};
use crate::Trust;
use tokio::sync::watch;

const READ: &str = "GET /api/queues";
const PURGE: &str = "DELETE /api/queues/%2F/nosuch/contents";
const DECLARE: &str = "PUT /api/queues/%2F/q";
const POLICY: &str = "PUT /api/policies/%2F/p";
const USERS: &str = "GET /api/users";
const ALL: [&str; 5] = [READ, PURGE, DECLARE, POLICY, USERS];

/// Sends all requests, and compares their statuses.
#[track_caller]
fn check(port: &Port, peer: &str, headers: &[(&str, &str)], expected: [u16; 5]) {
    let body = r#"{"pattern":"^q","definition":{"max-length":1}}"#;
    let statuses = ALL.map(|request| port.ask(peer, request, headers, body).status);
    assert_eq!(statuses, expected, "{peer} {headers:?}");
}

/// A port whose policymaker may use the virtual host `/`, but none of its queues.
fn port_with_policymaker() -> Port {
    let port = Port::new(|_, _| {});
    let nothing = r#"{"configure":"","write":"","read":""}"#;
    assert_eq!(port.ask_as_guest("PUT /api/permissions/%2F/maker", nothing).status, 201);
    port
}

#[test]
fn tags_grant_rights_and_local_clients_only_read() {
    check(&Port::new(|_, _| {}), HERE, &[POLICYMAKER], [200, 403, 403, 403, 403]);
    let port = port_with_policymaker();
    check(&port, HERE, &[], [200, 401, 401, 401, 401]);
    check(&port, HERE, &[WATCHER], [200, 403, 403, 403, 403]);
    check(&port, HERE, &[POLICYMAKER], [200, 403, 403, 201, 403]);
    check(&port, HERE, &[APP], [403; 5]);
    check(&port, HERE, &[GUEST], [200, 404, 201, 204, 200]);
    check(&port, HERE, &[("authorization", "Bearer x")], [401; 5]);
    let answer = port.ask(HERE, "GET /api/whoami", &[WATCHER], "").json;
    assert_eq!(answer, serde_json::json!({ "name": "watcher", "tags": ["monitoring"] }));
}

#[test]
fn from_elsewhere_only_probes_and_metrics_need_no_login() {
    let port = port_with_policymaker();
    for open in ["GET /health/live", "GET /health/ready", "GET /metrics"] {
        assert_eq!(port.ask(ELSEWHERE, open, &[], "").status, 200, "{open}");
    }
    check(&port, ELSEWHERE, &[], [401; 5]);
    assert_eq!(port.ask(ELSEWHERE, "GET /api/nosuch", &[], "").status, 401);
    let refused = port.ask(ELSEWHERE, READ, &[], "");
    assert!(refused.reason().contains("management.anonymous_reads"), "{refused:?}");
    assert_eq!(refused.json["error"], "not_authorised");
    assert_eq!(refused.headers["www-authenticate"], "Basic realm=\"Fairlead\"");
    check(&port, ELSEWHERE, &[POLICYMAKER], [200, 403, 403, 201, 403]);
    let refused = port.ask(ELSEWHERE, READ, &[GUEST], "");
    assert!(refused.reason().contains("authentication.guest_from_anywhere"), "{refused:?}");
    let port = Port::new(|_, authentication| authentication.plain_without_tls = false);
    let refused = port.ask(ELSEWHERE, READ, &[POLICYMAKER], "");
    assert!(refused.reason().contains("authentication.plain_without_tls"), "{refused:?}");
}

#[test]
fn the_two_keys_open_reads_to_all_and_require_logins_of_local_clients() {
    let (keys, trust) = watch::channel(Trust { loopback: true, anonymous_reads: true });
    let port = Port::new(|options, _| options.trust = trust);
    check(&port, ELSEWHERE, &[], [200, 401, 401, 401, 401]);
    keys.send_replace(Trust { loopback: false, anonymous_reads: false });
    check(&port, ELSEWHERE, &[], [401; 5]);
    check(&port, HERE, &[], [401; 5]);
    let refused = port.ask(HERE, READ, &[], "");
    assert!(refused.reason().contains("management.trust_loopback"), "{refused:?}");
}

#[test]
fn http_requires_a_login_even_if_amqp_does_not() {
    let port = Port::new(|_, authentication| authentication.disabled = true);
    let wrong = ("authorization", "Basic Z3Vlc3Q6d3Jvbmc=");
    check(&port, HERE, &[wrong], [401; 5]);
    check(&port, ELSEWHERE, &[GUEST], [401; 5]);
}

#[test]
fn a_browser_on_the_machine_is_no_tool_of_other_sites() {
    let port = Port::new(|_, _| {});
    let local = ("host", "localhost:15672");
    // A page that sends simple requests, with a remembered login or without.
    for login in [vec![], vec![GUEST]] {
        for page in [("sec-fetch-site", "cross-site"), ("origin", "https://page.example")] {
            let headers = [vec![local, page], login.clone()].concat();
            for change in [PURGE, DECLARE, "POST /api/journal/snapshot"] {
                assert_eq!(port.ask(HERE, change, &headers, "").status, 403, "{headers:?} {change}");
            }
        }
    }
    // A page whose host name resolves to this machine.
    let rebound = [("host", "page.example:15672"), ("origin", "http://page.example:15672")];
    check(&port, HERE, &rebound, [401; 5]);
    assert_eq!(port.ask(HERE, PURGE, &[local, GUEST, ("sec-fetch-site", "same-origin")], "").status, 404);
    assert_eq!(port.ask(HERE, READ, &[("host", "mq1:15672")], "").status, 200);
    // A client behind a proxy may be anywhere.
    check(&port, HERE, &[local, ("x-forwarded-for", "192.0.2.7")], [401; 5]);
}

#[test]
fn only_wrong_passwords_are_slowed_down() {
    let port = Port::new(|_, _| {});
    assert_eq!(port.ask(HERE, READ, &[POLICYMAKER], "").status, 200);
    // maker:wrong
    let wrong = ("authorization", "Basic bWFrZXI6d3Jvbmc=");
    let statuses: Vec<u16> = (0..50).map(|_| port.ask(HERE, READ, &[wrong], "").status).collect();
    assert!(statuses.starts_with(&[401; 5]), "{statuses:?}");
    // The passing time allows a further attempt now and then, so any single request may be checked.
    let mut responses = (0..20).map(|_| port.ask(HERE, READ, &[wrong], ""));
    let slowed = responses.find(|it| it.status != 401).unwrap_or_else(|| panic!("{statuses:?}"));
    assert_eq!((slowed.status, &slowed.headers["retry-after"]), (429, &"1".parse().unwrap()), "{statuses:?}");
    assert_eq!(port.ask(HERE, READ, &[POLICYMAKER], "").status, 200, "who was known before");
    assert_eq!(port.ask(HERE, READ, &[WATCHER], "").status, 200, "another name");
    assert_eq!(port.ask(ELSEWHERE, READ, &[wrong], "").status, 401, "another address");
}
