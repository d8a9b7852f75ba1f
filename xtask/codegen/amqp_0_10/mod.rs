//! Generates the AMQP 0-10 code from the public XML with Qpid's errata: one file per class, and the enums of
//! all controls and all commands.

mod class;
mod field;
mod model;
mod union;

use std::path::Path;

use self::model::{CompositeKind, Spec};
use super::source::{Source, snake_case};
use super::{Error, File};

/// What the generated files name as their source.
const FROM: &str = "amqp-specs 0-10-qpid";

/// The files of `spec/`, from the public XML.
pub fn generate(public: &Path) -> Result<Vec<File>, Error> {
    if !public.exists() {
        return Err(Error::NoSpecs(public.to_owned()));
    }
    let spec = model::read(public)?;
    let mut files = vec![
        File { name: "mod.rs".to_owned(), source: root(&spec) },
        File { name: "control.rs".to_owned(), source: union::source(&spec, CompositeKind::Control) },
        File { name: "command.rs".to_owned(), source: union::source(&spec, CompositeKind::Command) },
    ];
    for class in &spec.classes {
        files.push(File { name: format!("{}.rs", snake_case(&class.name)), source: class::source(class) });
    }
    Ok(files)
}

fn root(spec: &Spec) -> String {
    let mut source = Source::generated(
        FROM,
        &[
            "The protocol as its specification gives it: domains, structs, controls and commands of each class.",
        ],
    );
    for class in &spec.classes {
        source.line(format_args!("pub mod {};", snake_case(&class.name)));
    }
    source.line("mod command;");
    source.line("mod control;");
    source.line("");
    source.line("pub use command::Command;");
    source.line("pub use control::Control;");
    source.into_text()
}
