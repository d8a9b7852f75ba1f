//! Says what to use instead of a command that Fairlead does not have.

/// Each advice with the commands that it is for. A name that ends with `*` is a prefix.
const ADVICE: [(&str, &str); 11] = [
    (
        "nodes find each other through the section `cluster` of broker.yaml; see docs/clusters.md",
        "join_cluster change_cluster_node_type force_boot",
    ),
    ("use `fairlead ctl cluster forget`", "forget_cluster_node"),
    (
        "use `fairlead ctl cluster drain` or `fairlead ctl cluster resume`",
        "suspend_listeners resume_listeners",
    ),
    ("use `rabbitmqctl stop`, and remove the data directory for a fresh start", "stop_app reset force_reset"),
    ("use `fairlead ctl close NAME`", "close_connection close_all_user_connections"),
    (
        "set logging.level in broker.yaml, which the broker reloads; the log goes to the console",
        "set_log_level rotate_logs log_*",
    ),
    (
        "set memory.stop_publishers_above in broker.yaml, which the broker reloads",
        "set_vm_memory_high_watermark",
    ),
    ("set journal.stop_publishers_below in broker.yaml", "set_disk_free_limit"),
    ("set traces.endpoint in broker.yaml; see docs/operating/traces.md", "trace_on trace_off"),
    (
        "use `fairlead ctl bridges`",
        "shovel_status restart_shovel delete_shovel federation_status restart_federation_link",
    ),
    (
        "use `fairlead ctl status` or `fairlead ctl doctor`",
        "report environment memory_breakdown check_* eval_file observer erlang_*",
    ),
];

pub(super) fn advice(program: &str, command: &str) -> String {
    let is_meant =
        |name: &str| name.strip_suffix('*').map_or(name == command, |prefix| command.starts_with(prefix));
    match ADVICE.iter().find(|(_, names)| names.split(' ').any(is_meant)) {
        _ if command.is_empty() => format!("no command; `{program} help` lists them"),
        Some((advice, _)) => format!("Fairlead does not have the command '{command}': {advice}"),
        None => format!(
            "Command '{command}' not found: `{program} help` lists those that Fairlead has, and `fairlead ctl --help` its own"
        ),
    }
}
