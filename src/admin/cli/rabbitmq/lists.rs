//! The `list_` commands that print tables.

use super::call::Call;
use super::{Command, Exit, IfMissing, Outcome};
use serde_json::{Value, json};

pub(super) const COMMANDS: &[Command] = &[
    ("list_bindings [COLUMN...]", list_bindings),
    ("list_channels [COLUMN...]", |call| {
        call.output.banner("Listing channels ...")?;
        let more = "name number vhost connection=connection_details/name transactional confirm messages_unconfirmed prefetch_count";
        table(call, &call.list(&["channels"])?, "pid=name user consumer_count messages_unacknowledged", more)
    }),
    ("list_connections [COLUMN...]", |call| {
        call.output.banner("Listing connections ...")?;
        let more = "pid=name name host port ssl vhost channels protocol auth_mechanism timeout frame_max connected_at recv_oct send_oct";
        table(call, &call.list(&["connections"])?, "user peer_host peer_port state", more)
    }),
    ("list_consumers [COLUMN...]", |call| {
        call.output.banner(&format!("Listing consumers in vhost {} ...", call.vhost()))?;
        let usual = "queue_name=queue/name channel_pid=channel_details/name consumer_tag ack_required prefetch_count active arguments";
        table(call, &call.list(&["consumers", call.vhost()])?, usual, "activity_status")
    }),
    ("list_exchanges [COLUMN...]", |call| {
        call.output.banner(&format!("Listing exchanges for vhost {} ...", call.vhost()))?;
        table(
            call,
            &call.list(&["exchanges", call.vhost()])?,
            "name type",
            "durable auto_delete internal arguments policy",
        )
    }),
    ("list_feature_flags [COLUMN...]", |call| {
        call.output.banner("Listing feature flags ...")?;
        table(call, &call.list(&["feature-flags"])?, "name state", "stability provided_by desc doc_url")
    }),
    ("list_global_parameters", |call| {
        call.output.banner("Listing global runtime parameters ...")?;
        table(call, &with_json_text(call.list(&["global-parameters"])?, "value"), "name value", "")
    }),
    ("list_operator_policies", |call| list_policies(call, "operator-policies", "operator policy overrides")),
    ("list_parameters", list_parameters),
    ("list_permissions", |call| list_of_vhost(call, "permissions", "user configure write read")),
    ("list_policies", |call| list_policies(call, "policies", "policies")),
    ("list_queues [COLUMN...]", list_queues),
    ("list_topic_permissions", |call| list_of_vhost(call, "topic-permissions", "user exchange write read")),
    ("list_user_permissions USER", |call| list_of_user(call, "permissions", "vhost configure write read")),
    ("list_user_topic_permissions USER", |call| {
        list_of_user(call, "topic-permissions", "vhost exchange write read")
    }),
    ("list_users", |call| {
        call.output.banner("Listing users ...")?;
        table(call, &call.list(&["users"])?, "user=name tags", "")
    }),
    ("list_vhosts [COLUMN...]", |call| {
        call.output.banner("Listing vhosts ...")?;
        table(
            call,
            &call.list(&["vhosts"])?,
            "name",
            "tracing description tags default_queue_type protected_from_deletion",
        )
    }),
];

/// Prints the columns that the command line names, or else the usual ones. A column is `NAME`, or `NAME=PATH` if the API has
/// it elsewhere.
fn table(call: &Call<'_>, objects: &[Value], usual: &str, more: &str) -> Outcome {
    let parse = |columns: &'_ str| -> Vec<(String, String)> {
        let pairs =
            columns.split_whitespace().map(|column| column.split_once('=').unwrap_or((column, column)));
        pairs.map(|(name, path)| (name.to_owned(), format!("/{path}"))).collect()
    };
    let known = [parse(usual), parse(more)].concat();
    let find = |name: &str| {
        known.iter().find(|(known, _)| known == name).cloned().ok_or_else(|| {
            let names: Vec<&str> = known.iter().map(|(name, _)| name.as_str()).collect();
            Exit::Usage.because(format!(
                "the column {name:?} is not supported, expected some of {}",
                names.join(", ")
            ))
        })
    };
    let words = call
        .arguments
        .words
        .iter()
        .flat_map(|word| word.split(','))
        .map(str::trim)
        .filter(|name| !name.is_empty());
    // Only the lists with further columns take their names as arguments.
    let asked: Vec<_> = words.filter(|_| !more.is_empty()).map(find).collect::<Outcome<_>>()?;
    let columns = if asked.is_empty() { parse(usual) } else { asked };
    let row = |object: &Value| {
        columns.iter().map(|(_, path)| object.pointer(path).cloned().unwrap_or_default()).collect()
    };
    let names: Vec<&str> = columns.iter().map(|(name, _)| name.as_str()).collect();
    call.output.table(&names, &objects.iter().map(row).collect::<Vec<_>>())
}

/// RabbitMQ prints definitions and values as strings with JSON in them.
fn with_json_text(mut objects: Vec<Value>, field: &str) -> Vec<Value> {
    objects.iter_mut().for_each(|object| object[field] = object[field].to_string().into());
    objects
}

fn list_of_vhost(call: &Call<'_>, what: &str, columns: &str) -> Outcome {
    call.output.banner(&format!("Listing {} for vhost \"{}\" ...", what.replace('-', " "), call.vhost()))?;
    table(call, &call.list(&["vhosts", call.vhost(), what]).if_missing(Exit::Data)?, columns, "")
}

fn list_of_user(call: &Call<'_>, what: &str, columns: &str) -> Outcome {
    call.output.banner(&format!("Listing {} for user \"{}\" ...", what.replace('-', " "), call.word(0)))?;
    table(call, &call.list(&["users", call.word(0), what])?, columns, "")
}

fn list_policies(call: &Call<'_>, collection: &str, what: &str) -> Outcome {
    call.output.banner(&format!("Listing {what} for vhost \"{}\" ...", call.vhost()))?;
    let policies = with_json_text(call.list(&[collection, call.vhost()])?, "definition");
    table(call, &policies, "vhost name pattern apply-to definition priority", "")
}

fn list_parameters(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Listing runtime parameters for vhost \"{}\" ...", call.vhost()))?;
    call.get(&["vhosts", call.vhost()])?;
    let mut parameters = call.list(&["parameters"])?;
    parameters.retain(|parameter| {
        parameter["vhost"] == call.vhost() && parameter["component"] != "operator_policy"
    });
    // The list masks passwords, and tools such as Ansible would then find a difference at every run.
    if parameters.iter().any(|parameter| parameter["value"].to_string().contains("****")) {
        let export: Value = call.api()?.get("definitions?secrets=true")?;
        let exported = export["parameters"].as_array().into_iter().flatten();
        let key = |it: &Value| ["vhost", "component", "name"].map(|field| it[field].to_string());
        let values: std::collections::HashMap<_, _> = exported.map(|it| (key(it), &it["value"])).collect();
        for parameter in &mut parameters {
            if let Some(value) = values.get(&key(parameter)) {
                parameter["value"] = Value::clone(value);
            }
        }
    }
    table(call, &with_json_text(parameters, "value"), "component name value", "")
}

fn list_queues(call: &Call<'_>) -> Outcome {
    let seconds = call.timeout_or(60).as_secs();
    call.output.banner(&format!(
        "Timeout: {seconds}.0 seconds ...\nListing queues for vhost {} ...",
        call.vhost()
    ))?;
    let mut queues = call.list(&["queues", call.vhost()])?;
    queues.iter_mut().for_each(|queue| queue["arguments"]["x-queue-type"] = queue["type"].clone());
    let more = "type state durable auto_delete exclusive arguments policy operator_policy messages_ready messages_unacknowledged \
                message_bytes message_bytes_ready message_bytes_unacknowledged message_bytes_persistent consumers \
                exclusive_consumer_tag memory leader=node";
    table(call, &queues, "name messages", more)
}

fn list_bindings(call: &Call<'_>) -> Outcome {
    call.output.banner(&format!("Listing bindings for vhost {}...", call.vhost()))?;
    // The API leaves out the bindings of the default exchange.
    let implicit = call.list(&["queues", call.vhost()])?.into_iter().map(|queue| {
        json!({"source": "", "destination": queue["name"], "destination_type": "queue", "routing_key": queue["name"], "arguments": {}})
    });
    let mut bindings: Vec<Value> = implicit.chain(call.list(&["bindings", call.vhost()])?).collect();
    bindings.iter_mut().for_each(|binding| binding["source_kind"] = "exchange".into());
    let usual = "source_name=source source_kind destination_name=destination destination_kind=destination_type routing_key arguments";
    table(call, &bindings, usual, "vhost")
}
