//! The keys of the plugins for MQTT and STOMP.

use super::broker::{bytes, number};
use super::draft::{Draft, flag, list};
use super::listeners::{
    Listener, NO_PLUGIN, Ports, SWITCHED_OFF, ip_and_port, is_off, one_address, open, open_or_default,
};

/// The highest values of `mqtt.session_expiry`, `mqtt.in_flight` and `mqtt.packet_size`.
const MAX_SESSION_SECONDS: i64 = 3650 * 86_400;
const MAX_IN_FLIGHT: i64 = 16_384;
const MAX_PACKET_BYTES: i64 = 1 << 28;

/// Returns one of the TLS listeners, if there are any.
pub(super) fn translate(draft: &mut Draft, ports: Ports) -> Option<Listener> {
    // Otherwise the AMQP ports would accept a protocol whose plugin is disabled, or whose listener is private.
    draft.preset("listeners.protocols", list(["amqp"]));
    let mut any_tls = None;
    for (name, is_enabled, port) in [("mqtt", ports.mqtt, 1883), ("stomp", ports.stomp, 61613)] {
        if is_enabled {
            let tls = listeners(draft, name, port);
            proxy_protocol(draft, name);
            certificate_logins(draft, name, tls.as_ref());
            any_tls = any_tls.or(tls);
        } else {
            ignore_plugin(draft, name);
        }
    }
    for (name, is_enabled, port) in [("mqtt", ports.web_mqtt, 15675), ("stomp", ports.web_stomp, 15674)] {
        if is_enabled {
            websocket_listener(draft, name, port)
        } else {
            ignore_plugin(draft, &format!("web_{name}"))
        }
    }
    if ports.mqtt {
        mqtt_sessions(draft);
        mqtt_anonymous_logins(draft);
    }
    any_tls
}

fn ignore_plugin(draft: &mut Draft, name: &str) {
    for setting in draft.take_all(&format!("{name}.")) {
        draft.ignore(&setting, NO_PLUGIN);
    }
}

/// Opens the port of a WebSocket plugin.
fn websocket_listener(draft: &mut Draft, name: &str, default_port: u16) {
    let listener = ip_and_port(draft, &format!("web_{name}.tcp"), default_port);
    open_or_default(draft, &format!("listeners.{name}_websocket"), listener.as_ref(), default_port);
    // RabbitMQ accepts every page, and a page still has to log in.
    draft.preset("listeners.websocket_origins", list(["*"]));
}

/// Opens the ports of a protocol, and returns its TLS listener.
fn listeners(draft: &mut Draft, name: &str, default_port: u16) -> Option<Listener> {
    let [(plain_is_off, plain), (_, tls)] = ["tcp", "ssl"].map(|kind| {
        let key = format!("{name}.listeners.{kind}");
        let (is_off, listener) = (is_off(draft, &key), one_address(draft, &format!("{key}.")));
        (is_off, draft.unless(is_off, SWITCHED_OFF, listener))
    });
    if !plain_is_off {
        open_or_default(draft, &format!("listeners.{name}"), plain.as_ref(), default_port);
    }
    tls.inspect(|listener| open(draft, &format!("tls.{name}"), Some(listener)))
}

/// Fairlead has one setting for all protocols. On a port without a proxy, it would let clients claim any address.
fn proxy_protocol(draft: &mut Draft, name: &str) {
    let of_amqp = draft.peek("proxy_protocol").find(|it| flag(&it.value) == Some(true)).cloned();
    let key = format!("{name}.proxy_protocol");
    match (draft.take_flag(&key), of_amqp) {
        (Some((true, setting)), None) | (Some((false, setting)), Some(_)) => {
            draft.refuse(&setting, "differs from proxy_protocol, expected the same value for all protocols");
        }
        (None, Some(setting)) => {
            draft.refuse(&setting, format!("it applies to all protocols, expected {key} = true as well"));
        }
        (same, _) => same.iter().for_each(|(_, setting)| draft.mark_used(setting)),
    }
}

/// In Fairlead, the mechanism EXTERNAL decides for all protocols whether a certificate is a login.
fn certificate_logins(draft: &mut Draft, name: &str, tls: Option<&Listener>) {
    let has_external = draft.peek("auth_mechanisms.").any(|it| it.value == "EXTERNAL");
    let key = format!("{name}.ssl_cert_login");
    match (draft.take_flag(&key), tls) {
        (Some((_, setting)), None) => draft.ignore(&setting, "the protocol has no TLS listener"),
        (Some((true, setting)), Some(_)) if !has_external => {
            draft.refuse(
                &setting,
                "it applies to all protocols, expected EXTERNAL among auth_mechanisms as well",
            );
        }
        (Some((false, ref setting)), Some(_)) | (None, Some(&(_, ref setting))) if has_external => {
            draft.refuse(
                setting,
                format!("the mechanism EXTERNAL applies to all protocols, expected {key} = true"),
            );
        }
        (same, _) => same.iter().for_each(|(_, setting)| draft.mark_used(setting)),
    }
}

fn mqtt_sessions(draft: &mut Draft) {
    draft.copy("mqtt.exchange", "mqtt.exchange");
    draft.preset("mqtt.session_expiry", "1 d");
    for (key, per_second) in
        [("mqtt.subscription_ttl", 1000), ("mqtt.max_session_expiry_interval_seconds", 1)]
    {
        draft.map(key, "mqtt.session_expiry", "a whole number, or infinity", |text| {
            let seconds = match text {
                "infinity" | "undefined" => MAX_SESSION_SECONDS,
                _ => number(text)?.saturating_add(per_second - 1) / per_second,
            };
            Some(format!("{} s", seconds.min(MAX_SESSION_SECONDS)))
        });
    }
    draft.map("mqtt.prefetch", "mqtt.in_flight", "a whole number", |text| {
        number(text).map(|count| if count == 0 { MAX_IN_FLIGHT } else { count.min(MAX_IN_FLIGHT) })
    });
    draft.map("mqtt.max_packet_size_authenticated", "mqtt.packet_size", "a size in bytes", |text| {
        bytes(text).map(|size| size.min(MAX_PACKET_BYTES))
    });
}

/// The translation always sets `authentication.mechanisms` without ANONYMOUS, so every client needs credentials.
fn mqtt_anonymous_logins(draft: &mut Draft) {
    match draft.take_flag("mqtt.allow_anonymous") {
        Some((true, setting)) => draft.refuse(
            &setting,
            "logins without credentials are not supported, expected false; see docs/operating/rabbitmq-image.md",
        ),
        Some((false, setting)) => {
            draft.mark_used(&setting);
            for setting in ["mqtt.default_user", "mqtt.default_pass"].map(|key| draft.take(key)).iter().flatten() {
                draft.ignore(setting, "mqtt.allow_anonymous is false");
            }
        }
        None => {}
    }
}
