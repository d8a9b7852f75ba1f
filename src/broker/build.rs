//! Gives `layout.ld` to the linker of a release build.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=layout.ld");
    let value = |name| env::var(name).unwrap_or_default();
    // The default linkers of Linux read such scripts. Others, such as mold and gold, do not.
    let flags = value("CARGO_ENCODED_RUSTFLAGS");
    let is_default = value("RUSTC_LINKER").is_empty() && !flags.contains("link");
    if is_default && value("CARGO_CFG_TARGET_OS") == "linux" && value("PROFILE") == "release" {
        println!("cargo::rustc-link-arg-bins=-T{}/layout.ld", value("CARGO_MANIFEST_DIR"));
    }
}
