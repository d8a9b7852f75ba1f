//! The files of the web console. `build.rs` embeds the directory `web`, and the management crate serves it.
//!
//! The page has the path `/`. All other files are under `/assets/HASH/`, where `HASH` changes whenever any file does.

/// An embedded file.
#[derive(Debug)]
pub struct File {
    /// The path of its URL.
    pub path: &'static str,
    /// The value of its `Content-Type` header.
    pub media_type: &'static str,
    /// Its content.
    pub plain: &'static [u8],
    /// Its content in the gzip format.
    pub gzip: &'static [u8],
}

static FILES: &[File] = &include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// Returns the file with this URL path, or `None` if there is none.
#[must_use]
pub fn find(path: &str) -> Option<&'static File> {
    FILES.iter().find(|file| file.path == path)
}
