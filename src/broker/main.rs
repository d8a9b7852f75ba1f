//! The `fairlead` binary.

fn main() -> std::process::ExitCode {
    fairlead::main()
}
