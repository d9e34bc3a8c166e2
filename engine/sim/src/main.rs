//! `ringkeeper-sim`: whole ensembles under faults, from seeds.

#![forbid(unsafe_code)]

mod cli;

fn main() -> std::process::ExitCode {
    cli::main()
}
