//! `cargo xtask crds`: generates the CRDs from the operator's types, for `kubectl apply` and for the chart.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// For `kubectl apply`.
const PLAIN: &str = "config/crds";
/// For helm, which must not delete them: all brokers and queues would go with them.
const CHART: &str = "charts/fairlead-crds/templates";

/// The schema of the chart's values. Its `definitions.kinds` are generated.
const VALUES_SCHEMA: &str = "charts/fairlead/values.schema.json";

/// Arguments of `cargo xtask crds`.
#[derive(clap::Args)]
pub struct Arguments {
    /// Write nothing; fail if a file is not what would be written.
    #[arg(long)]
    check: bool,
}

/// Why the definitions could not be written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or folder that cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// What the system says.
        source: std::io::Error,
    },
    /// The operator does not print them.
    #[error("`fairlead-operator crds` fails, or prints something else than definitions")]
    Operator,
    /// `--check` found differences.
    #[error("not current, run `cargo xtask crds`: {}", .0.join(", "))]
    NotCurrent(Vec<String>),
}

/// Writes the definitions, or checks that they are current.
pub fn run(arguments: &Arguments) -> Result<(), Error> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut files = vec![(VALUES_SCHEMA.to_owned(), values_schema(&root)?)];
    for definition in definitions(&print(&root, "crds")?)? {
        files.push((format!("{CHART}/{}.yaml", definition.plural), kept(&definition.text)));
        files.push((format!("{PLAIN}/{}.yaml", definition.plural), definition.text));
    }
    let mut stale = Vec::new();
    for (name, text) in files {
        let path = root.join(&name);
        if fs::read_to_string(&path).is_ok_and(|found| found == text) {
            continue;
        }
        if !arguments.check {
            fs::write(&path, text).map_err(at(&path))?;
            println!("wrote {name}");
        }
        stale.push(name);
    }
    if arguments.check && !stale.is_empty() { Err(Error::NotCurrent(stale)) } else { Ok(()) }
}

/// The schema of the values, with the current specs of the kinds.
fn values_schema(root: &Path) -> Result<String, Error> {
    let path = root.join(VALUES_SCHEMA);
    let text = fs::read_to_string(&path).map_err(at(&path))?;
    let mut schema: serde_json::Value =
        serde_json::from_str(&text).map_err(|error| at(&path)(error.into()))?;
    schema["definitions"]["kinds"] =
        serde_json::from_str(&print(root, "values-schema")?).map_err(|_| Error::Operator)?;
    Ok(format!("{schema:#}\n"))
}

/// What a command of the operator prints.
fn print(root: &Path, command: &str) -> Result<String, Error> {
    let output = Command::new(env!("CARGO"))
        .args(["run", "--quiet", "--package", "fairlead-operator", "--", command])
        .current_dir(root)
        .stderr(Stdio::inherit())
        .output()
        .map_err(at(Path::new(env!("CARGO"))))?;
    if !output.status.success() {
        return Err(Error::Operator);
    }
    String::from_utf8(output.stdout).map_err(|_| Error::Operator)
}

/// One kind's definition.
struct Definition {
    /// Its name in addresses, as `queues`.
    plural: String,
    /// Its YAML.
    text: String,
}

/// The documents of a YAML stream, by the names that they have.
fn definitions(stream: &str) -> Result<Vec<Definition>, Error> {
    let documents = stream.split("---\n").filter(|document| !document.trim().is_empty());
    let read = |document: &str| {
        let name = document.lines().find_map(|line| line.strip_prefix("  name: "))?;
        let plural = name.split('.').next()?.to_owned();
        Some(Definition { plural, text: document.to_owned() })
    };
    let found: Option<Vec<_>> = documents.map(read).collect();
    found.filter(|found| !found.is_empty()).ok_or(Error::Operator)
}

/// The definition as helm is to have it.
fn kept(definition: &str) -> String {
    // What looks like a template in a description is none.
    let text = definition.replace("{{", "{{ \"{{\" }}");
    text.replacen("metadata:\n", "metadata:\n  annotations:\n    helm.sh/resource-policy: keep\n", 1)
}

fn at(path: &Path) -> impl FnOnce(std::io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::Io { path, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &str =
        "---\nkind: A\nmetadata:\n  name: queues.fairlead.dev\n---\nkind: A\nmetadata:\n  name: users.x\n";

    #[test]
    fn each_definition_gets_a_file_of_its_name() {
        let found = definitions(STREAM).unwrap();
        assert_eq!(found.iter().map(|one| &*one.plural).collect::<Vec<_>>(), ["queues", "users"]);
        assert_eq!(found[0].text, "kind: A\nmetadata:\n  name: queues.fairlead.dev\n");
        assert!(definitions("").is_err() && definitions("kind: A\n").is_err());
    }

    /// A test of the operator checks that the plain files are current.
    #[test]
    fn the_chart_has_the_plain_definitions() {
        let root = crate::machine::root();
        for plain in root.join(PLAIN).read_dir().unwrap().map(Result::unwrap) {
            let chart = fs::read_to_string(root.join(CHART).join(plain.file_name())).unwrap();
            assert!(chart == kept(&fs::read_to_string(plain.path()).unwrap()), "run `cargo xtask crds`");
        }
    }

    #[test]
    fn helm_keeps_them_and_sees_no_template_in_them() {
        assert_eq!(
            kept("metadata:\n  name: a\nspec: '{{x}}'\n"),
            "metadata:\n  annotations:\n    helm.sh/resource-policy: keep\n  name: a\nspec: '{{ \"{{\" }}x}}'\n"
        );
    }
}
