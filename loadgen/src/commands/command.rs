//! The interface that every command implements.

use crate::arguments::credentials::Variables;
use crate::results::status::Exit;
use anyhow::Result;
use loadgen_driver::engine::Stop;

/// A command, implemented by the struct of its flags. The methods are called in this order. An error of the first two
/// is reported as an invalid command line, with exit status 2.
pub trait Command {
    /// Replaces the servers and credentials in the flags by the effective ones. This may read files and environment
    /// variables, and block on DNS. `run` also merges its workload file here, because that can name the servers.
    fn resolve_connection(&mut self, _variables: Variables) -> Result<(), String> {
        Ok(())
    }

    /// Checks the flags that depend on each other.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// Runs the command. SIGINT, SIGTERM and SIGHUP set `stop`: it should then end early, with partial results.
    fn run(&self, stop: &Stop) -> Result<Exit>;
}
