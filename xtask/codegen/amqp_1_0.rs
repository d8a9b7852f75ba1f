//! Generates AMQP 1.0's composite types, choices and descriptors from the standard's XML.

use super::source::{Source, pascal_case, screaming_case, snake_case};
use super::{Error, File};
use roxmltree::{Document, Node};
use std::path::Path;

const FROM: &str = "amqp-specs 1-0";
const PARTS: [&str; 4] = ["transport", "messaging", "security", "transactions"];

/// The files of `spec/`, from the XML files in `directory`.
pub fn generate(directory: &Path) -> Result<Vec<File>, Error> {
    let paths = PARTS.map(|part| directory.join(format!("{part}.bare.xml")));
    let texts =
        paths.iter().map(|path| std::fs::read_to_string(path).map_err(|_| Error::NoSpecs(path.clone())));
    let texts = texts.collect::<Result<Vec<_>, _>>()?;
    let documents = texts
        .iter()
        .zip(paths)
        .map(|(text, path)| Document::parse(text).map_err(|source| Error::Xml { path, source }));
    let documents = documents.collect::<Result<Vec<_>, _>>()?;
    let types: Vec<Node> = documents.iter().flat_map(|document| elements(document.root(), "type")).collect();

    let mut root =
        Source::generated(FROM, &["The composite types, choices and descriptors of the standard."]);
    root.line("pub mod descriptor;");
    let mut files = vec![File { name: "descriptor.rs".to_owned(), source: descriptors(&types) }];
    for (part, document) in PARTS.iter().zip(&documents) {
        root.line(format_args!("mod {part}; pub use {part}::*;"));
        let mut source = Source::generated(FROM, &[&format!("The types of the standard's part \"{part}\".")]);
        source.line("use crate::codec::*;");
        for definition in elements(document.root(), "type") {
            if attribute(definition, "class") == "composite" {
                composite(&mut source, definition, &types);
            } else if elements(definition, "choice").next().is_some() {
                choices(&mut source, definition);
            }
        }
        files.push(File { name: format!("{part}.rs"), source: source.into_text() });
    }
    files.push(File { name: "mod.rs".to_owned(), source: root.into_text() });
    Ok(files)
}

fn elements<'a, 'i>(node: Node<'a, 'i>, tag: &'static str) -> impl Iterator<Item = Node<'a, 'i>> {
    node.descendants().filter(move |node| node.tag_name().name() == tag)
}

fn attribute<'a>(node: Node<'a, '_>, name: &str) -> &'a str {
    node.attribute(name).unwrap_or_default()
}

/// The Rust type of an AMQP type, and the methods that read and write it.
fn representation(name: &str) -> (&str, &str, &str) {
    match name {
        "boolean" => ("bool", name, name),
        "ubyte" => ("u8", name, name),
        "ushort" => ("u16", name, name),
        "uint" => ("u32", name, name),
        "ulong" => ("u64", name, name),
        "timestamp" => ("i64", name, name),
        "binary" => ("&'a [u8]", name, name),
        "string" | "symbol" => ("&'a str", "text", name),
        "symbols" => ("Symbols<'a>", name, name),
        "map" => ("Encoded<'a>", name, "encoded"),
        "error" => ("super::Error<'a>", "composite", "composite"),
        _ => ("Encoded<'a>", "encoded", "encoded"),
    }
}

fn descriptors(types: &[Node]) -> String {
    let mut source = Source::generated(FROM, &["The numeric descriptors."]);
    let mut arms = String::new();
    for definition in types {
        let Some(descriptor) = elements(*definition, "descriptor").next() else { continue };
        let (constant, symbol) =
            (screaming_case(attribute(*definition, "name")), attribute(descriptor, "name"));
        source.doc(format_args!("`{symbol}`"));
        source.line(format_args!(
            "pub const {constant}: u64 = {};",
            attribute(descriptor, "code").replace(":0x", "_")
        ));
        arms += &format!("{symbol:?} => Some({constant}),");
    }
    source.line("\n/// The number of a symbolic descriptor.");
    source.line(format_args!(
        "pub fn of_name(name: &str) -> Option<u64> {{ match name {{ {arms} _ => None }} }}"
    ));
    source.into_text()
}

fn choices(source: &mut Source, definition: Node) {
    let name = attribute(definition, "name");
    let rust = representation(attribute(definition, "source")).0.replace("'a ", "");
    source.line(format_args!("\n/// The values of `{name}`."));
    source.block(format_args!("pub mod {}", snake_case(name)), |source| {
        for choice in elements(definition, "choice") {
            let (name, value) = (attribute(choice, "name"), attribute(choice, "value"));
            let value = if rust == "&str" { format!("{value:?}") } else { value.to_owned() };
            source.doc(format_args!("`{name}`"));
            source.line(format_args!("pub const {}: {rust} = {value};", screaming_case(name)));
        }
    });
}

/// The code for one field of a composite type.
struct Field {
    declaration: String,
    default: String,
    read: String,
    write: String,
}

fn field(node: Node, owner: &str, types: &[Node]) -> Field {
    let (label, declared) = (attribute(node, "name"), attribute(node, "type"));
    let restricted = |name| {
        types
            .iter()
            .copied()
            .find(|it| attribute(*it, "name") == name && attribute(*it, "class") == "restricted")
    };
    let mut primitive = match attribute(node, "requires") {
        _ if node.has_attribute("multiple") => "symbols",
        "address" => "string",
        "txn-id" => "binary",
        _ => declared,
    };
    while let Some(definition) = restricted(primitive) {
        primitive = attribute(definition, "source");
    }
    let has_choices = restricted(declared).is_some_and(|it| elements(it, "choice").next().is_some());
    let default = match node.attribute("default") {
        Some(choice) if has_choices => Some(format!("{}::{}", snake_case(declared), screaming_case(choice))),
        None if primitive == "symbols" => Some("Symbols::Listed(&[])".to_owned()),
        literal => literal.map(str::to_owned),
    };
    let (name, (rust, read, write)) = (snake_case(label), representation(primitive));
    let (rust, if_absent, written) = match default.as_deref() {
        _ if node.has_attribute("mandatory") => (
            rust.to_owned(),
            format!(".ok_or(DecodeError::Missing(\"{owner}.{label}\"))?"),
            format!("Some(self.{name})"),
        ),
        Some("false") => {
            (rust.to_owned(), ".unwrap_or(false)".to_owned(), format!("self.{name}.then_some(true)"))
        }
        Some(default) => (
            rust.to_owned(),
            format!(".unwrap_or({default})"),
            format!("(self.{name} != {default}).then_some(self.{name})"),
        ),
        None if write == "composite" => {
            (format!("Option<{rust}>"), String::new(), format!("self.{name}.as_ref()"))
        }
        None => (format!("Option<{rust}>"), String::new(), format!("self.{name}")),
    };
    Field {
        declaration: format!("/// `{label}`\npub {name}: {rust},"),
        default: format!("{name}: {},", default.as_deref().unwrap_or("Default::default()")),
        read: format!("{name}: fields.optional(Reader::{read})?{if_absent},"),
        write: format!("writer.field({written}, Writer::{write});"),
    }
}

fn composite(source: &mut Source, definition: Node, types: &[Node]) {
    let label = attribute(definition, "name");
    let fields: Vec<Field> = elements(definition, "field").map(|node| field(node, label, types)).collect();
    let all = |part: fn(&Field) -> &str| fields.iter().map(part).collect::<Vec<_>>().join("\n");
    let declarations = all(|field| &field.declaration);
    let name = pascal_case(label) + if declarations.contains("'a") { "<'a>" } else { "" };
    let derives_default =
        elements(definition, "field").all(|node| matches!(attribute(node, "default"), "" | "0" | "false"));
    source.line(format_args!("\n/// The composite type `{label}`."));
    source.line(format_args!(
        "#[derive(Clone, Copy, Debug, {}PartialEq, Eq)]",
        if derives_default { "Default, " } else { "" }
    ));
    source.line(format_args!("pub struct {name} {{\n{declarations}\n}}\n"));
    if !derives_default {
        let (name, defaults) = (name.replace("'a", "'_"), all(|field| &field.default));
        source.line(format_args!(
            "impl Default for {name} {{ fn default() -> Self {{ Self {{ {defaults} }} }} }}\n"
        ));
    }
    let unused = if fields.is_empty() { "_" } else { "" };
    source.block(format_args!("impl<'a> Composite<'a> for {name}"), |source| {
        source.line(format_args!("const DESCRIPTOR: u64 = super::descriptor::{};", screaming_case(label)));
        source.line(format_args!("const NAME: &'static str = {label:?};\n\n#[inline]"));
        source.line(format_args!(
            "fn read_fields({unused}fields: &mut Fields<'a>) -> Result<Self, DecodeError>"
        ));
        source.line(format_args!("{{ Ok(Self {{ {} }}) }}\n", all(|field| &field.read)));
        source.line(format_args!("fn write_fields(&self, {unused}writer: &mut Writer<'_>)"));
        source.line(format_args!("{{ {} }}", all(|field| &field.write)));
    });
}
