//! `fairlead drain`: fetches messages and prints each, with the options of the example in qpid-python.

use super::python::{self, Shown};
use super::words::{self, BrokerArgument};
use super::{ToolError, connect, node, print_line, run};
use clap::Args;
use fairlead_client::amqp_0_10::messaging::Receiver;
use fairlead_kernel::Value;
use std::process::ExitCode;
use std::time::Duration;

/// How many messages may be on their way before they are printed.
const CAPACITY: u32 = 200;

/// Replaces Qpid's drain: fetch messages from an address and print them
#[derive(Args, Debug)]
pub struct Drain {
    #[command(flatten)]
    broker: BrokerArgument,
    /// Stop after this many messages; 0 means no limit
    #[arg(short, long, value_name = "COUNT")]
    count: Option<u64>,
    /// Wait forever
    #[arg(short, long)]
    forever: bool,
    /// Seconds to wait for a message before exiting
    #[arg(short, long, value_name = "SECONDS", default_value = "0", value_parser = words::seconds)]
    timeout: Duration,
    /// How a message is printed: %(M)s is the message, %(P)s its properties, %(C)s its content
    #[arg(short = 'p', long = "print", value_name = "FORMAT", default_value = "%(M)s")]
    format: String,
    /// NAME[/SUBJECT][; {OPTIONS}]
    address: String,
}

impl Drain {
    /// Runs the tool.
    pub fn run(self) -> ExitCode {
        run("drain", async move {
            let format = parse_format(&self.format)?;
            let address = node(&self.address)?;
            let mut connection = connect(&self.broker.broker, "drain", None).await?;
            let session = connection.attach_anew().await?;
            let wanted = self.count.filter(|count| *count > 0);
            let mut receiver = Receiver::open(&mut connection, session, &address, CAPACITY, wanted).await?;
            let patience = if self.forever { None } else { Some(self.timeout) };
            let mut fetched = 0;
            while wanted.is_none_or(|wanted| fetched < wanted) {
                let Some(delivery) = receiver.fetch(&mut connection, patience).await? else { break };
                print_line(&formatted(&format, &Shown::received(&delivery.message)))?;
                fetched += 1;
                let number = [delivery.number];
                if delivery.explicit {
                    connection.accept(session, &number).await?;
                } else {
                    connection.complete(session, &number).await?;
                }
            }
            receiver.close(&mut connection).await?;
            connection.close().await?;
            Ok(ExitCode::SUCCESS)
        })
    }
}

/// A part of a format.
#[derive(Debug, PartialEq)]
enum Piece {
    Plain(String),
    Message,
    Properties,
    /// A value, either as it is or as Python's `repr`.
    Content {
        as_it_is: bool,
    },
}

fn parse_format(format: &str) -> Result<Vec<Piece>, ToolError> {
    let mut pieces = Vec::new();
    let mut rest = format;
    while let Some((plain, behind)) = rest.split_once('%') {
        pieces.push(Piece::Plain(plain.to_owned()));
        let (piece, length) = match (behind.get(..1), behind.get(..4)) {
            (Some("%"), _) => (Piece::Plain("%".to_owned()), 1),
            (_, Some("(M)s" | "(M)r")) => (Piece::Message, 4),
            (_, Some("(P)s" | "(P)r")) => (Piece::Properties, 4),
            (_, Some("(C)s")) => (Piece::Content { as_it_is: true }, 4),
            (_, Some("(C)r")) => (Piece::Content { as_it_is: false }, 4),
            _ => {
                let fault =
                    format!("format `{format}`: expected (M)s, (P)s, (C)s or % after a %, not `{behind}`");
                return Err(ToolError::Usage(fault));
            }
        };
        pieces.push(piece);
        rest = &behind[length..];
    }
    pieces.push(Piece::Plain(rest.to_owned()));
    Ok(pieces)
}

fn formatted(format: &[Piece], shown: &Shown) -> Vec<u8> {
    let content = shown.content.as_ref().unwrap_or(&Value::Void);
    let mut line = Vec::new();
    for piece in format {
        match piece {
            Piece::Plain(text) => line.extend_from_slice(text.as_bytes()),
            Piece::Message => line.extend_from_slice(shown.repr().as_bytes()),
            Piece::Properties => {
                let properties = python::dictionary(&shown.properties, python::Texts::Unicode);
                line.extend_from_slice(properties.as_bytes());
            }
            Piece::Content { as_it_is: true } => line.extend_from_slice(&python::text(content)),
            Piece::Content { as_it_is: false } => {
                line.extend_from_slice(python::repr(content, python::Texts::Unicode).as_bytes());
            }
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_filled_and_faults_in_them_named() {
        let content = Value::Text("100%".to_owned());
        let made = python::Made { content: Some(&content), ..python::Made::default() };
        let shown = Shown::made(&made);
        let line = formatted(&parse_format("%(M)s|%(P)s|%(C)s|%%").unwrap(), &shown);
        assert_eq!(String::from_utf8(line).unwrap(), "Message('100%')|{}|100%|%");
        let fault = parse_format("%(X)s").unwrap_err().to_string();
        assert_eq!(fault, "format `%(X)s`: expected (M)s, (P)s, (C)s or % after a %, not `(X)s`");
        assert!(parse_format("100%").is_err());
    }
}
