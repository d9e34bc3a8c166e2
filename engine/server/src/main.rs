//! The `ringkeeper` program.

use std::process::ExitCode;

fn main() -> ExitCode {
    ringkeeper_cli::cli::main()
}
