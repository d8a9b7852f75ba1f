//! The commands for virtual hosts, queues, connections and definitions.

use super::call::{Call, json};
use super::output::print;
use super::{Command, Exit, IfMissing, Outcome};
use crate::api::segment;
use crate::definitions;
use serde_json::{Value, json};
use std::path::Path;

pub(super) const COMMANDS: &[Command] = &[
    ("add_vhost NAME [--description=TEXT] [--tags=TAGS] [--default-queue-type=TYPE]", add_vhost),
    ("clear_vhost_limits", clear_vhost_limits),
    ("close_all_connections REASON [--global]", close_all_connections),
    ("delete_queue NAME [--if-empty] [--if-unused]", delete_queue),
    ("delete_vhost NAME", delete_vhost),
    ("enable_feature_flag NAME", enable_feature_flag),
    ("export_definitions FILE", export_definitions),
    ("import_definitions [FILE] [--skip-if-unchanged]", import_definitions),
    ("list_vhost_limits", list_vhost_limits),
    ("purge_queue NAME", purge_queue),
    ("set_vhost_limits JSON", set_vhost_limits),
    (
        "update_vhost_metadata NAME [--description=TEXT] [--tags=TAGS] [--default-queue-type=TYPE]",
        update_vhost,
    ),
];

fn add_vhost(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Adding vhost \"{}\" ...", call.word(0)))?;
    put_vhost(call)
}

fn update_vhost(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Updating metadata of vhost \"{}\" ...", call.word(0)))?;
    call.get(&["vhosts", call.word(0)]).if_missing(Exit::Data)?;
    put_vhost(call)
}

fn put_vhost(call: &Call<'_>) -> Outcome {
    let given = |name: &str| Some((name.replace('-', "_"), Value::from(call.arguments.option(name)?)));
    let fields = ["description", "tags", "default-queue-type"].into_iter().filter_map(given).collect();
    call.put(&["vhosts", call.word(0)], &Value::Object(fields))?;
    call.output.done()
}

fn delete_vhost(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Deleting vhost \"{}\" ...", call.word(0)))?;
    call.delete(&["vhosts", call.word(0)]).if_missing(Exit::Data)?;
    call.output.done()
}

fn set_vhost_limits(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!(
        "Setting vhost limits to \"{}\" for vhost \"{}\" ...",
        call.word(0),
        call.vhost()
    ))?;
    call.put(&["parameters/vhost-limits", call.vhost(), "limits"], &json!({"value": json(call.word(0))?}))?;
    call.output.done()
}

fn clear_vhost_limits(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Clearing vhost \"{}\" limits ...", call.vhost()))?;
    call.delete(&["parameters/vhost-limits", call.vhost(), "limits"])?;
    call.output.done()
}

fn list_vhost_limits(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Listing limits for vhost \"{}\" ...", call.vhost()))?;
    match call.list(&["vhost-limits", call.vhost()])?.first() {
        Some(limits) => call.output.value(&limits["value"].to_string()),
        None => print(if call.output.is_json() { "[]" } else { "" }),
    }
}

fn purge_queue(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Purging queue '{}' in vhost '{}' ...", call.word(0), call.vhost()))?;
    call.delete(&["queues", call.vhost(), call.word(0), "contents"]).if_missing(Exit::Data)?;
    call.output.done()
}

fn delete_queue(call: &Call<'_>) -> Outcome {
    let conditions: Vec<_> =
        ["empty", "unused"].into_iter().filter(|it| call.arguments.has(&format!("if-{it}"))).collect();
    let words = conditions.iter().map(|it| format!(" if queue is {it}")).collect::<Vec<_>>().join(" and");
    call.output.banner(&format!(
        "Deleting queue '{}' on vhost '{}'{words} ...",
        call.word(0),
        call.vhost()
    ))?;
    let path = ["queues", call.vhost(), call.word(0)];
    let ready = call.get(&path).if_missing(Exit::Usage)?["messages_ready"].take();
    let query = conditions.iter().map(|it| format!("if-{it}=true")).collect::<Vec<_>>().join("&");
    call.delete_with(&path, &format!("?{query}"))?;
    call.output.message(&format!("Queue was successfully deleted with {ready} ready messages"))
}

fn close_all_connections(call: &Call<'_>) -> Outcome {
    let (reason, vhost, is_global) = (call.word(0), call.vhost(), call.arguments.has("global"));
    let scope = if is_global {
        format!("to node {} (across all vhosts)", call.node)
    } else {
        format!("in vhost {vhost}")
    };
    call.output.banner(&format!("Closing all connections {scope}, reason: {reason}..."))?;
    let connections =
        if is_global { call.list(&["connections"]) } else { call.list(&["vhosts", vhost, "connections"]) }?;
    for name in connections.iter().filter_map(|it| it["name"].as_str()) {
        call.delete_with(&["connections", name], &format!("?reason={}", segment(reason))).optional()?;
    }
    call.output.message(&format!("Closed {} connections", connections.len()))
}

fn enable_feature_flag(call: &Call<'_>) -> Outcome {
    if call.word(0) == "all" {
        call.output.banner("Enabling all feature flags ...")?;
        call.get(&["feature-flags"])?;
    } else {
        call.output.banner(&format!("Enabling feature flag \"{}\" ...", call.word(0)))?;
        if !call.list(&["feature-flags"])?.iter().any(|flag| flag["name"] == call.word(0)) {
            return Err(Exit::Usage.because("unknown feature flag; Fairlead's features need no flags"));
        }
    }
    call.output.done()
}

fn export_definitions(call: &Call<'_>) -> Outcome {
    let file = call.word(0);
    if file != "-" {
        call.output.banner(&format!("Exporting definitions in JSON to a file at \"{file}\" ..."))?;
    }
    // As in RabbitMQ, the file has the passwords of shovels, without which it could not be imported.
    let (all, is_complete) = definitions::export(&call.api()?, None, true)?;
    if file == "-" {
        print(all.trim_end())?;
    } else {
        definitions::save(Path::new(file), &all)?;
    }
    if is_complete {
        Ok(())
    } else {
        Err(Exit::Software.because("the export was written, but lacks what the warnings name"))
    }
}

fn import_definitions(call: &Call<'_>) -> Outcome {
    let file = call.arguments.words.first().map_or("-", String::as_str);
    let content = definitions::load(Path::new(file))?;
    let source = if file == "-" { "standard input".to_owned() } else { format!("a file at \"{file}\"") };
    call.output.banner(&format!("Importing definitions in JSON from {source} ..."))?;
    let imported = call.api()?.post("definitions?start_bridges=true", &content)?;
    let lists = [
        ("differing", "not applied: "),
        ("left_out", "not applied: "),
        ("incomplete", "not in the file: "),
        ("warnings", ""),
    ];
    for (list, prefix) in lists {
        imported[list].as_array().into_iter().flatten().for_each(|what| eprintln!("warning: {prefix}{what}"));
    }
    call.output.message("Successfully imported the definitions.")
}
