//! Finds the imported shovels and federation links that need the operator's attention during a migration.

use super::{is_forward, urls_of};
use crate::objects::bridges::name_of;
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) fn is_imported(bridge: &Value) -> bool {
    bridge["origin"] == "shovel" || bridge["origin"] == "federation"
}

/// `HOST:PORT/VHOST` of a URL as the broker displays it.
fn place(url: &str) -> String {
    url.replace("//localhost:", "//127.0.0.1:").split_once("//").unwrap_or_default().1.to_owned()
}

/// `HOST:PORT` of such a URL.
fn address(url: &str) -> String {
    place(url).split('/').next().unwrap_or_default().to_owned()
}

/// The imported bridges with an end whose `part` equals that of the migration's source.
fn naming_old(all: &[Value], part: fn(&str) -> String) -> impl Iterator<Item = &Value> {
    let sources = all.iter().filter(|it| is_forward(it)).flat_map(|it| urls_of(it, "source"));
    let old: BTreeSet<_> = sources.map(part).collect();
    all.iter().filter(move |it| {
        is_imported(it)
            && urls_of(it, "source").chain(urls_of(it, "target")).any(|url| old.contains(&part(url)))
    })
}

fn uri_advice(bridge: &Value) -> String {
    format!(
        "imported bridge {:?} has a URI of the old broker: replace it by amqp:///VHOST when that virtual host moves",
        name_of(bridge)
    )
}

fn paused(all: &[Value]) -> impl Iterator<Item = &Value> {
    all.iter().filter(|it| is_imported(it) && it["paused"] == true)
}

pub(super) fn warnings_at_start(all: &[Value]) -> Vec<String> {
    // A bridge that has never run has no buffer, so it would miss what the first moved application publishes.
    let copies_local_exchange = |it: &&Value| {
        it["source"].as_str().is_some_and(|source| source.starts_with("exchange "))
            && urls_of(it, "source").all(|url| address(url).is_empty())
    };
    let unbuffered = paused(all).filter(copies_local_exchange).map(|it| {
        format!(
            "imported bridge {:?} copies a local exchange: resume it before any application moves",
            name_of(it)
        )
    });
    naming_old(all, address).map(uri_advice).chain(unbuffered).collect()
}

/// Describes the running bridges that use the old virtual host.
pub(super) fn obstacles(all: &[Value]) -> impl Iterator<Item = String> {
    naming_old(all, place).filter(|it| it["paused"] != true).map(uri_advice)
}

pub(super) fn warnings_at_end(all: &[Value]) -> Vec<String> {
    let paused = paused(all).map(|it| format!("imported bridge {:?} is still paused", name_of(it)));
    naming_old(all, address).map(uri_advice).chain(paused).collect()
}
