//! The lists of `fairlead ctl`: their API paths and their columns.

use super::Call;
use crate::api::{CtlError, segment};
use crate::table::field;
use clap::{Args, ValueEnum};
use serde_json::Value;

const SESSION_COLUMNS: &[&str] = &[
    "vhost",
    "client_id",
    "user",
    "kind",
    "state",
    "messages_ready",
    "messages_unacknowledged",
    "messages_dropped",
    "expiry_interval",
    "filters",
];

/// The rows and columns of a list.
#[derive(Args, Debug, Default)]
pub struct Filter {
    /// List only this virtual host
    #[arg(long)]
    vhost: Option<String>,
    /// Order the rows by this field: numbers descending, and text ascending
    #[arg(long, value_name = "FIELD")]
    sort: Option<String>,
    /// Show these fields of the JSON output in the table; a dot leads into an object
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',')]
    columns: Vec<String>,
    /// Omit the line with the names of the columns
    #[arg(long)]
    no_headers: bool,
}

/// What can be listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    Queues,
    Exchanges,
    Bindings,
    Branches,
    Connections,
    Channels,
    Consumers,
    Vhosts,
    Users,
    Permissions,
    Policies,
    OperatorPolicies,
    Bridges,
    Sessions,
}

impl Kind {
    /// The name of this kind in the API's addresses.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Queues => "queues",
            Kind::Exchanges => "exchanges",
            Kind::Bindings => "bindings",
            Kind::Branches => "branches",
            Kind::Bridges => "bridges",
            Kind::Connections => "connections",
            Kind::Channels => "channels",
            Kind::Consumers => "consumers",
            Kind::Sessions => "mqtt/sessions",
            Kind::Vhosts => "vhosts",
            Kind::Users => "users",
            Kind::Permissions => "permissions",
            Kind::Policies => "policies",
            Kind::OperatorPolicies => "operator-policies",
        }
    }

    /// The path of the list, for all virtual hosts or for one.
    pub fn path(self, vhost: Option<&str>) -> String {
        let name = self.name();
        let Some(vhost) = vhost.map(segment) else { return name.to_owned() };
        match self {
            Kind::Queues
            | Kind::Exchanges
            | Kind::Bindings
            | Kind::Branches
            | Kind::Bridges
            | Kind::Consumers
            | Kind::Sessions
            | Kind::Policies
            | Kind::OperatorPolicies => {
                format!("{name}/{vhost}")
            }
            Kind::Users => name.to_owned(),
            Kind::Connections | Kind::Channels | Kind::Permissions => format!("vhosts/{vhost}/{name}"),
            Kind::Vhosts => format!("vhosts/{vhost}"),
        }
    }

    /// The fields that a table shows. A dot leads into an object.
    pub fn columns(self) -> &'static [&'static str] {
        match self {
            Kind::Queues => &[
                "vhost",
                "name",
                "type",
                "durable",
                "messages_ready",
                "messages_unacknowledged",
                "consumers",
                "memory",
                "policy",
            ],
            Kind::Exchanges => &["vhost", "name", "type", "durable", "auto_delete", "internal", "policy"],
            Kind::Bindings => {
                &["vhost", "source", "destination_type", "destination", "routing_key", "arguments"]
            }
            Kind::Branches => &["vhost", "xid", "global_id", "branch_id", "queues", "bytes"],
            Kind::Bridges => &[
                "vhost",
                "name",
                "origin",
                "state",
                "forwarded",
                "backlog",
                "unconfirmed",
                "parked",
                "error",
            ],
            Kind::Connections => {
                &["name", "user", "vhost", "protocol", "state", "channels", "recv_oct", "send_oct"]
            }
            Kind::Channels => &[
                "name",
                "session_name",
                "user",
                "vhost",
                "consumer_count",
                "messages_unacknowledged",
                "prefetch_count",
                "confirm",
                "transactional",
            ],
            Kind::Consumers => &[
                "queue.vhost",
                "queue.name",
                "channel_details.name",
                "consumer_tag",
                "ack_required",
                "prefetch_count",
                "exclusive",
                "active",
            ],
            Kind::Sessions => SESSION_COLUMNS,
            Kind::Users => &["name", "tags", "limits"],
            Kind::Permissions => &["vhost", "user", "configure", "write", "read"],
            Kind::Policies | Kind::OperatorPolicies => {
                &["vhost", "name", "pattern", "apply-to", "priority", "definition"]
            }
            Kind::Vhosts => &["name", "messages", "messages_ready", "messages_unacknowledged"],
        }
    }
}

impl Call<'_> {
    /// Prints a list.
    pub fn list(&self, kind: Kind, filter: &Filter) -> Result<String, CtlError> {
        let mut rows = self.api.get(&kind.path(filter.vhost.as_deref()))?;
        if let (Kind::Users, Some(vhost), Some(users)) = (kind, &filter.vhost, rows.as_array_mut()) {
            let permissions = self.api.get(&Kind::Permissions.path(Some(vhost)))?;
            users.retain(|user| super::rows_of(&permissions).iter().any(|it| it["user"] == user["name"]));
        }
        let all = super::rows_of(&rows);
        for name in filter.sort.iter().chain(&filter.columns) {
            if !all.is_empty()
                && all.iter().all(|row| row.pointer(&format!("/{}", name.replace('.', "/"))).is_none())
            {
                eprintln!("warning: no row has the field {name:?}; --json shows the fields");
            }
        }
        if let Some((name, rows)) = filter.sort.as_ref().zip(rows.as_array_mut()) {
            let number = |row: &Value| field(row, name).as_f64().unwrap_or(f64::MIN);
            rows.sort_by(|a, b| {
                number(b)
                    .total_cmp(&number(a))
                    .then_with(|| field(a, name).as_str().cmp(&field(b, name).as_str()))
            });
        }
        let columns: Vec<&str> = filter.columns.iter().map(String::as_str).collect();
        let text = if columns.is_empty() { self.items(kind, &rows) } else { self.table(&columns, &rows) };
        Ok(text.split_inclusive('\n').skip((filter.no_headers && !self.json).into()).collect())
    }

    /// Prints objects of one kind. Queues have further columns if one of them is replicated, paused or down, or if
    /// they are on several nodes.
    pub(super) fn items(&self, kind: Kind, rows: &Value) -> String {
        let mut columns = kind.columns().to_vec();
        let all = super::rows_of(rows);
        let has_several_nodes = all.windows(2).any(|pair| pair[0]["node"] != pair[1]["node"]);
        if kind == Kind::Queues && all.iter().any(|row| row["group"].is_u64()) {
            columns.extend(["state", "leader", "members", "online", "node"]);
        } else if kind == Kind::Queues && (has_several_nodes || all.iter().any(|row| row["state"] == "down"))
        {
            columns.extend(["state", "node"]);
        } else if matches!(kind, Kind::Connections | Kind::Channels | Kind::Bridges) && has_several_nodes {
            columns.push("node");
        }
        // These come last and only when they matter, so that the other columns keep their positions.
        let is_used =
            |column: &&str| all.iter().any(|row| row[*column].as_u64().is_some_and(|count| count > 0));
        columns.extend(
            ["messages_delayed", "dropped", "duplicates", "not_stored", "missed"].into_iter().filter(is_used),
        );
        if kind == Kind::Queues
            && !columns.contains(&"state")
            && all.iter().any(|row| row["state"] == "paused")
        {
            columns.push("state");
        }
        if kind == Kind::Connections
            && all.iter().any(|row| row["client_properties"]["client_id"].is_string())
        {
            columns.push("client_properties.client_id");
        }
        self.table(&columns, rows)
    }
}
