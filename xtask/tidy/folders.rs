//! Notes source directories with many files, because such a directory may have more than one topic.

use std::collections::BTreeMap;

use super::finding::{Finding, Rule};

/// A directory of `src/` with more files than this, not counting its subdirectories, gets a note.
const MOST: usize = 15;

/// Folders with more files than that. Generated code, which lies in folders called `spec`, does not count.
pub fn check(paths: &[String]) -> Vec<Finding> {
    let mut folders: BTreeMap<&str, usize> = BTreeMap::new();
    for path in paths.iter().filter(|path| path.starts_with("src/")) {
        if let Some((folder, _)) = path.rsplit_once('/') {
            *folders.entry(folder).or_default() += 1;
        }
    }
    let full = folders.into_iter().filter(|(folder, files)| *files > MOST && !folder.ends_with("/spec"));
    full.map(|(folder, files)| {
        Finding::note(Rule::Folder, folder, format!("{files} files; divide it if it has more than one topic"))
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_with_too_many_files_is_named() {
        let files =
            |folder: &str, count: usize| (0..count).map(|at| format!("{folder}/{at}.rs")).collect::<Vec<_>>();
        let paths =
            [files("src/a", 15), files("src/a/b", 16), files("src/a/spec", 20), files("docs", 20)].concat();
        let found: Vec<String> = check(&paths).iter().map(ToString::to_string).collect();
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("src/a/b: folder (note): 16 files"), "{found:?}");
    }
}
