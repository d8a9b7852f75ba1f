//! Limits the number of files per source directory, so that the tree shows where each behaviour is
//! implemented.

use std::collections::BTreeMap;

use super::finding::{Finding, Rule};

/// Files that a folder of `src/` may hold beside its sub-folders.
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
        let text =
            format!("{files} files, expected at most {MOST}: give those that belong together a folder");
        Finding::fault(Rule::Folder, folder, 0, text)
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
        assert!(found[0].starts_with("src/a/b: folder: 16 files"), "{found:?}");
    }
}
