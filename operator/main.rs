//! The Kubernetes operator. It watches the custom resources of `fairlead.dev`, and reconciles Kubernetes
//! objects and brokers with them.
//!
//! - `crd`: the custom resource types.
//! - `controllers`: one controller per custom resource type.
//! - `resources`: the Kubernetes objects that a BrokerCluster needs.
//! - `broker_client`, `brokers`, `silence`, `tls`: access to the brokers.
//! - `options`, `scope`: the settings, and the namespaces to manage.
//! - `names`, `fields`: what the operator writes into Kubernetes objects, and reads from them.
//! - `lease`: leader election.
//! - `worker`: the threads of the controllers.
//! - `release`, `prune`: commands for the chart's hooks.
//! - `status`, `events`, `metrics`, `error`: reporting.
//! - `server`: the operator's HTTP server.

mod broker_client;
mod brokers;
mod context;
mod controllers;
mod crd;
mod error;
mod events;
mod fields;
mod kubernetes;
mod lease;
mod metrics;
mod names;
mod options;
mod prune;
mod release;
mod resources;
mod scope;
mod secrets;
mod server;
mod silence;
mod status;
mod tls;
mod worker;

use clap::{Parser, Subcommand};
use controllers::Stop;
use error::Error;
use futures::FutureExt;
use kubernetes::budget::Budget;
use metrics::Metrics;
use options::Options;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info};
use tracing_subscriber::EnvFilter;

/// How long unfinished work may continue after SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs Fairlead on Kubernetes.
#[derive(Parser)]
#[command(name = "fairlead-operator", version)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    options: Options,
    /// The address on which to serve health checks and metrics.
    #[arg(long, env = "FAIRLEAD_LISTEN", default_value = "[::]:8080", global = true)]
    listen: SocketAddr,
    /// The log level: error, warn, info, debug or trace. Levels can also be set per module.
    #[arg(long, env = "FAIRLEAD_LOG", default_value = "info", global = true)]
    log: String,
}

#[derive(Subcommand)]
enum Command {
    /// Run the operator (the default command).
    Run,
    /// Print the CRDs as YAML.
    Crds,
    /// Remove Fairlead's finalizers from all resources, so that they can be deleted without the operator.
    Release(release::Release),
    /// Delete the resources that were removed from a Helm release's values.
    Prune(prune::Prune),
    /// Print the specs of the CRDs as JSON Schema for the chart's values.
    ValuesSchema,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    tracing_subscriber::fmt().json().with_env_filter(EnvFilter::new(&arguments.log)).init();
    let outcome = match &arguments.command {
        None | Some(Command::Run) => run(arguments).await,
        Some(Command::Crds) => print_kinds(),
        Some(Command::Release(release)) => release.run(&arguments.options.scope).await,
        Some(Command::Prune(prune)) => prune.run().await,
        Some(Command::ValuesSchema) => {
            println!("{}", serde_json::Value::from(crd::values_schema::schemas()));
            Ok(())
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            error!(%error, "exiting after an error");
            ExitCode::FAILURE
        }
    }
}

fn print_kinds() -> Result<(), Error> {
    for definition in crd::definitions() {
        println!("---\n{}", resources::config_map::yaml(&definition)?.trim_end());
    }
    Ok(())
}

async fn run(arguments: Arguments) -> Result<(), Error> {
    let metrics = Metrics::new().map_err(|error| Error::System {
        what: "cannot register metrics".into(),
        source: std::io::Error::other(error),
    })?;
    let mut terminated = signal(SignalKind::terminate())
        .map_err(|source| Error::System { what: "cannot install the SIGTERM handler".into(), source })?;
    let stop = async move {
        terminated.recv().await;
    };
    tokio::select! {
        outcome = server::serve(arguments.listen, metrics.clone()) => outcome,
        outcome = lead(metrics, arguments.options, stop.boxed().shared()) => outcome,
    }
}

/// Waits for the lease, then works until it is told to stop or another replica has the lease.
async fn lead(metrics: Metrics, options: Options, stop: Stop) -> Result<(), Error> {
    let candidate = lease::Candidate::new(kubernetes::requests().await?, identity()?, options.scope.clone());
    let won_at = tokio::select! {
        won_at = candidate.wait_until_leading() => won_at,
        () = stop.clone() => return Ok(()),
    };
    metrics.leads();
    info!("acquired the leader lease");
    let outcome = tokio::select! {
        // The controllers end with the process.
        lost = candidate.keep_renewing(won_at) => return Err(lost),
        outcome = worker::run(move || reconcile(metrics, options, stop)) => outcome,
    };
    candidate.release().await?;
    info!("released the leader lease");
    outcome
}

/// Runs the controllers. They have their own clients, so that they never occupy the connection of the lease.
async fn reconcile(metrics: Metrics, options: Options, stop: Stop) -> Result<(), Error> {
    let budget = Arc::new(Budget::new(options.namespace_memory_mib));
    let (client, watches) = (kubernetes::requests().await?, kubernetes::watches(Arc::clone(&budget)).await?);
    tokio::select! {
        () = controllers::run(client, watches, budget, metrics, options, stop.clone()) => {}
        () = async { stop.await; tokio::time::sleep(SHUTDOWN_TIMEOUT).await } => {}
    }
    Ok(())
}

/// Identifies this replica: the pod's name, and random characters in case a later process has the same name.
fn identity() -> Result<String, Error> {
    let name = std::env::var("HOSTNAME").unwrap_or_else(|_| "operator".into());
    Ok(format!("{name}_{}", &resources::password::random()?[..8]))
}
