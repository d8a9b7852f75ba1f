//! The project's own tools, run as `cargo xtask <command>`. This file only picks the command.

mod cluster;
mod codegen;
mod crds;
mod dist;
mod fuzz;
mod image;
mod instructions;
mod machine;
mod publish;
mod quickstart;
mod reference;
mod sim;
mod site;
mod test;
mod tidy;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// The project's own tools.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a Kubernetes cluster on this machine, to try things on.
    Cluster(cluster::Arguments),
    /// Write the adapters' spec/ folders from the public AMQP XML.
    Codegen(codegen::Arguments),
    /// Write the definitions of the operator's kinds to config/crds and the chart.
    Crds(crds::Arguments),
    /// Build the files of a release in target/dist.
    Dist(dist::Arguments),
    /// Run the fuzz targets, each for a time.
    Fuzz(fuzz::Arguments),
    /// Build the images of broker and operator.
    Image(image::Arguments),
    /// Count the instructions that a message takes, by callgrind.
    Instructions(instructions::Arguments),
    /// Push and sign the images and charts of a release.
    Publish(publish::Arguments),
    /// Build the images, install Fairlead in kubectl's current context, and send a message.
    Quickstart(quickstart::Arguments),
    /// Generate the reference pages for the configuration and the CRDs.
    Reference,
    /// Run seeds of the simulation.
    Sim(sim::Arguments),
    /// Generate plans from fresh seeds, and run them on whole simulated brokers.
    Plans(sim::Arguments),
    /// Build the manual's site in target/site, and check its links.
    Site(site::Arguments),
    /// Run the core tests, or a higher tier with --all or --long.
    Test(test::Arguments),
    /// Check the house rules that neither the compiler nor clippy knows.
    Tidy,
}

fn main() -> ExitCode {
    let result: Result<(), Box<dyn std::error::Error>> = match Arguments::parse().command {
        Command::Cluster(arguments) => cluster::run(&arguments).map_err(Into::into),
        Command::Codegen(arguments) => codegen::run(&arguments).map_err(Into::into),
        Command::Crds(arguments) => crds::run(&arguments).map_err(Into::into),
        Command::Dist(arguments) => dist::run(&arguments).map_err(Into::into),
        Command::Fuzz(arguments) => fuzz::run(&arguments).map_err(Into::into),
        Command::Image(arguments) => image::run(&arguments).map_err(Into::into),
        Command::Instructions(arguments) => instructions::run(&arguments).map_err(Into::into),
        Command::Publish(arguments) => publish::run(&arguments).map_err(Into::into),
        Command::Quickstart(arguments) => quickstart::run(&arguments).map_err(Into::into),
        Command::Reference => reference::run().map_err(Into::into),
        Command::Sim(arguments) => sim::run(sim::SCENARIOS, &arguments).map_err(Into::into),
        Command::Plans(arguments) => sim::run(sim::GENERATOR, &arguments).map_err(Into::into),
        Command::Site(arguments) => site::run(&arguments).map_err(Into::into),
        Command::Test(arguments) => test::run(&arguments).map_err(Into::into),
        Command::Tidy => tidy::run().map_err(Into::into),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
