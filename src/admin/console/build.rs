//! Compresses the files in `web`, and writes the table that `lib.rs` includes.

use flate2::Compression;
use flate2::write::GzEncoder;
use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::path::PathBuf;
use std::{env, fs};

const ROOT: &str = "web";
/// Files with other endings, such as type declarations, are only for development tools.
const MEDIA_TYPES: [(&str, &str); 4] = [
    (".html", "text/html; charset=utf-8"),
    (".js", "text/javascript; charset=utf-8"),
    (".css", "text/css; charset=utf-8"),
    (".svg", "image/svg+xml"),
];

/// Adds the media type and the content of each file below `directory`, by its path from [`ROOT`].
fn collect(directory: &str, files: &mut BTreeMap<String, (&str, String)>) -> io::Result<()> {
    for entry in fs::read_dir(format!("{ROOT}{directory}"))? {
        let entry = entry?;
        let path = format!("{directory}/{}", entry.file_name().display());
        if path.contains("/.") {
            continue;
        }
        if entry.file_type()?.is_dir() {
            collect(&path, files)?;
        } else if let Some((_, media_type)) = MEDIA_TYPES.iter().find(|(ending, _)| path.ends_with(ending)) {
            files.insert(path, (media_type, fs::read_to_string(entry.path())?));
        }
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}");
    let output = PathBuf::from(env::var("OUT_DIR")?);
    let (mut files, mut hasher) = (BTreeMap::new(), DefaultHasher::new());
    collect("", &mut files)?;
    files.hash(&mut hasher);
    let assets = format!("assets/{:016x}", hasher.finish());
    let mut rows = Vec::new();
    for (index, (path, (media_type, content))) in files.into_iter().enumerate() {
        let (path, content) = match path.as_str() {
            "/index.html" => ("/".to_owned(), content.replace("assets/HASH", &assets)),
            _ => (format!("/{assets}{path}"), content),
        };
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        encoder.write_all(content.as_bytes())?;
        fs::write(output.join(format!("{index}.gz")), encoder.finish()?)?;
        fs::write(output.join(index.to_string()), content)?;
        let contents = format!(r#"plain: include_bytes!("{index}"), gzip: include_bytes!("{index}.gz")"#);
        rows.push(format!("File {{ path: {path:?}, media_type: {media_type:?}, {contents} }}"));
    }
    Ok(fs::write(output.join("files.rs"), format!("[{}]", rows.join(",\n")))?)
}
