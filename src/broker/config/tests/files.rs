//! Tests of a configuration in several files: directories, joined lists, repeated names, and changes.

use super::*;
use std::fs;
use std::os::unix::fs::symlink;

/// A folder with these files, which is deleted when this is dropped.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str, files: &[(&str, &str)]) -> Folder {
        let folder =
            Folder(std::env::temp_dir().join(format!("fairlead-files-{}-{name}", std::process::id())));
        fs::create_dir_all(&folder.0).unwrap();
        for (name, text) in files {
            fs::write(folder.0.join(name), text).unwrap();
        }
        folder
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // A failure does not matter, because only this process uses the name.
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn of(paths: impl IntoIterator<Item = PathBuf>) -> Overrides {
    Overrides { config: paths.into_iter().collect(), ..Overrides::default() }
}

/// The lines of the error for a folder, without the folder's name.
fn refusals(folder: &Folder) -> String {
    let error = load(&of([folder.0.clone()])).unwrap_err().to_string();
    error.replace(&format!("{}/", folder.0.display()), "")
}

#[test]
fn several_files_make_one_configuration() {
    let folder = Folder::new(
        "together",
        &[
            (
                "a.yaml",
                "limits: {queues: 10, connections: 7}\nusers: [{name: ann, password: a}]\n\
                 policies: [{name: p, pattern: x, definition: {max-length: 1}}]\n\
                 topology: {exchanges: [{name: e, type: topic}], queues: [{name: q}]}\n",
            ),
            (
                "b.yml",
                "limits: {queues: 20}\nusers: [{name: bob, password: b}]\nauthentication: {mechanisms: [PLAIN]}\n\
                 topology: {vhosts: [{name: v}], bindings: [{source: e, destination: q}]}\n",
            ),
            ("c.yaml", ""),
            (".hidden.yaml", "nonsense"),
            ("notes.txt", "nonsense"),
        ],
    );
    let config = load(&of([folder.0.clone()])).unwrap();
    assert_eq!(
        (config.limits.queues, config.limits.connections),
        (20, 7),
        "the later file's value is in force"
    );
    let names: Vec<_> = config.users.iter().map(|user| user.name.as_str()).collect();
    assert_eq!(names, ["ann", "bob"]);
    assert_eq!(config.authentication.mechanisms, [Mechanism::Plain], "other lists are replaced");
    assert_eq!((config.policies.len(), config.topology.bindings.len()), (1, 1));
    assert_eq!(config.topology.vhosts, ["/", "v"]);
    let files: Vec<_> = config.files.iter().map(|file| file.name.to_string()).collect();
    assert_eq!(files, ["a.yaml", "b.yml", "c.yaml"].map(|name| folder.path(name).display().to_string()));
    // The hash of an empty file.
    assert_eq!(config.files[2].sha256, "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    let singly = load(&of(["a.yaml", "b.yml", "c.yaml"].map(|name| folder.path(name)))).unwrap();
    assert_eq!(singly, config, "a folder is its files");
    let variable = std::env::join_paths(["a.yaml", "b.yml", "c.yaml"].map(|name| folder.path(name))).unwrap();
    assert_eq!(
        load(&of([variable.into()])).unwrap(),
        config,
        "and so is a text that names them as PATH does"
    );
}

#[test]
fn a_name_in_two_files_is_reported_with_both_places() {
    let folder = Folder::new(
        "twice",
        &[
            (
                "a.yaml",
                "users:\n  - {name: ann, password: a}\npolicies: [{name: p, pattern: x, definition: {expires: 1}}]\n\
                 topology: {vhosts: [{name: v}], exchanges: [{name: e, type: topic}], queues: [{name: q}]}\n",
            ),
            (
                "b.yaml",
                "users:\n  - {name: bob, password: b}\n  - {name: ann, password: b}\n\
                 policies: [{name: p, pattern: x, definition: {expires: 1}}]\n\
                 topology:\n  vhosts: [{name: v}]\n  exchanges: [{name: e, type: topic}]\n  queues: [{name: q}]\n",
            ),
        ],
    );
    let first = |place: &str| format!("expected each name once; the first is at {place}");
    let expect = [
        format!("b.yaml:3:12: users[1].name: a second user \"ann\", {}", first("a.yaml:2:12")),
        format!("b.yaml:4:19: policies[0].name: a second policy \"p\" in \"/\", {}", first("a.yaml:3:19")),
        format!(
            "b.yaml:6:19: topology.vhosts[0].name: a second virtual host \"v\", {}",
            first("a.yaml:4:28")
        ),
        format!(
            "b.yaml:7:22: topology.exchanges[0].name: a second exchange \"e\" in \"/\", {}",
            first("a.yaml:4:52")
        ),
        format!(
            "b.yaml:8:19: topology.queues[0].name: a second queue \"q\" in \"/\", {}",
            first("a.yaml:4:86")
        ),
    ];
    assert_eq!(refusals(&folder).lines().collect::<Vec<_>>(), expect);
}

#[test]
fn mistakes_in_all_files_are_reported() {
    let folder = Folder::new(
        "wrong",
        &[("a.yaml", "limits: 5\nusers: ann\n"), ("b.yaml", "limits: {queues: 1}\nusers: []\n")],
    );
    assert_eq!(
        refusals(&folder),
        "a.yaml:1:9: limits: the number 5, expected a mapping of keys to values\n\
         a.yaml:2:8: users: a string, expected a sequence"
    );
    fs::write(folder.path("a.yaml"), b"users:\r\n  - {name: Zo\xeb}\r\n").unwrap();
    fs::write(folder.path("b.yaml"), "[]").unwrap();
    assert_eq!(
        refusals(&folder),
        "a.yaml:2:14: the byte 0xEB is not UTF-8, expected a file that is saved as UTF-8\n\
         b.yaml:1:1: a sequence, expected a mapping of keys to values"
    );
    let empty = Folder::new("empty", &[("notes.txt", "")]);
    let error = load(&of([empty.0.clone()])).unwrap_err().to_string();
    assert!(error.ends_with("the directory has no *.yaml or *.yml file, expected at least one"), "{error}");
}

#[test]
fn a_file_reads_the_same_however_it_was_saved() {
    let text =
        "users:\n  - name: Zoë\n    password: |-\n      two\n      lines\n    tags: [\"a\n      b\"]\n";
    let folder = Folder::new("saved", &[("broker.yaml", text)]);
    let file = folder.path("broker.yaml");
    let users = || load(&of([file.clone()])).unwrap().users;
    let clean = users();
    assert_eq!((password(&clean[0]), &clean[0].tags[..]), ("two\nlines", &["a b".to_owned()][..]));
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    fs::write(&file, &windows).unwrap();
    assert_eq!(users(), clean);
    fs::write(&file, windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    assert_eq!(users(), clean);
}

#[test]
fn a_change_is_seen_also_when_a_link_is_swapped() {
    // As Kubernetes mounts a ConfigMap.
    let folder = Folder::new("swapped", &[]);
    for (version, text) in [("..one", "limits: {queues: 1}"), ("..two", "limits: {queues: 2}")] {
        fs::create_dir(folder.path(version)).unwrap();
        fs::write(folder.path(version).join("broker.yaml"), text).unwrap();
    }
    symlink("..one", folder.path("..data")).unwrap();
    symlink("..data/broker.yaml", folder.path("broker.yaml")).unwrap();
    let overrides = of([folder.0.clone()]);
    let (stamp, config) = (Stamp::of(&overrides), load(&overrides).unwrap());
    assert_eq!((config.limits.queues, config.files.len()), (1, 1));
    assert_eq!(Stamp::of(&overrides), stamp);
    symlink("..two", folder.path("..new")).unwrap();
    fs::rename(folder.path("..new"), folder.path("..data")).unwrap();
    assert_ne!(Stamp::of(&overrides), stamp);
    assert_eq!(load(&overrides).unwrap().limits.queues, 2);
}
