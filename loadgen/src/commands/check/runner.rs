//! Takes the measurements of `check`, from the lightest load to the faults, and deletes their znodes.

use super::args::{CheckArgs, parse_options};
use super::results::CheckResults;
use crate::arguments::server_list::{Server, addresses};
use crate::arguments::target::TargetArgs;
use crate::commands::failover;
use crate::commands::run::{self, args::RunArgs};
use crate::faults::injector::check_injectable;
use crate::machine::round_trip;
use crate::measurement::prepare::{Preparation, TreeSetup};
use crate::measurement::seed::seed_from;
use crate::measurement::setup::check_interrupt;
use crate::results::check::{CommitParts, ServerRow};
use crate::results::measured::Measured;
use crate::results::status::Status;
use crate::servers::durability::{self, ALWAYS, NO_FSYNC};
use crate::servers::four_letter::send_command;
use crate::servers::metrics::Samples;
use crate::servers::role::{Role, check_tls_accepted, query_role};
use crate::units::exact;
use anyhow::{Result, bail, ensure};
use itertools::Itertools;
use loadgen_driver::engine::{Clock, Failure, Stop};
use loadgen_driver::keyspace::KeySpace;
use ringkeeper_client::four_letter::{Fields, is_not_allowed};
use ringkeeper_protocol::text::Notice;
use std::time::{Duration, SystemTime};

/// The numbers of connections stay below ZooKeeper's default limit of 60 from one address.
const SINGLE_CLIENT: &str = "--connections 1";
const AT_RATE: &str = "--connections 24";
const SATURATING: &str = "--connections 48 --depth 64";
/// Few enough for a server on another continent.
const PINGS: u32 = 20;
/// Share of each load's time that is not measured.
const WARMUP_SHARE: f64 = 0.2;
/// After the loads, a server may need a moment to catch up or to rejoin.
const FINAL_QUERIES: u32 = 3;
const FINAL_QUERY_INTERVAL: Duration = Duration::from_millis(500);
const SETUP_TIMEOUT: Duration = Duration::from_secs(30);

struct Runner<'a> {
    args: &'a CheckArgs,
    stop: &'a Stop,
    /// The servers that serve clients.
    serving: Vec<Server>,
    /// Its prefix belongs to this check alone, so the cleanup cannot delete the znodes of another run.
    keys: KeySpace,
    /// True if the ensemble is known to have voters that are not listed.
    is_list_incomplete: bool,
    results: CheckResults,
}

/// Fails only if nothing was written yet. Later failures are part of the results.
pub fn measure(args: &CheckArgs, started: SystemTime, stop: &Stop) -> Result<CheckResults> {
    let keys = KeySpace::new(&format!("{}/check-{:x}", args.prefix, seed_from(started)), 1, 1)?;
    let mut runner =
        Runner { args, stop, serving: Vec::new(), keys, is_list_incomplete: false, results: CheckResults::default() };
    runner.query_servers()?;
    for (_, failover) in args.failovers() {
        check_injectable(&args.servers, &failover.faults, stop)?;
    }
    let new_ancestors = runner.with_tree(&runner.serving, stop, |tree| tree.find_missing(&runner.keys.ancestry()))?;

    if let Err(error) = runner.run_loads().and_then(|()| runner.run_failovers()) {
        match error.downcast_ref() {
            Some(Failure::Interrupted) => {}
            Some(Failure::ErrorReply { code_name, .. }) => runner.add_errors([(code_name.clone(), 1)]),
            _ => runner.results.failures.push(format!("{error:#}")),
        }
    }
    runner.find_failed_servers();
    runner.results.status = Status::of(&runner.results.failures, stop.is_set());
    if let Err(error) = runner.clean_up(&new_ancestors) {
        let prefix = runner.keys.prefix();
        runner.results.screen.notes.push(format!("The znodes under {prefix} could not be deleted: {error:#}"));
    }
    Ok(runner.results)
}

impl Runner<'_> {
    fn show_progress(&self, step: &str) {
        if !self.args.quiet {
            eprintln!("loadgen: {step}");
        }
    }

    fn query_servers(&mut self) -> Result<()> {
        let servers = &self.args.servers;
        let roles = servers.iter().map(|server| query_role(server.address, &server.security)).collect_vec();
        check_tls_accepted(addresses(servers).into_iter(), &roles)?;
        let states = || servers.iter().zip(&roles).map(|(server, role)| format!("{} {role}", server.name()));
        let leaders = roles.iter().filter(|role| **role == Role::Leader).count();
        let is_mixed = roles.contains(&Role::Standalone) && roles.iter().filter(|role| role.serves()).count() > 1;
        ensure!(leaders < 2 && !is_mixed, "these servers are not one ensemble: check each ensemble separately");

        for (server, role) in servers.iter().zip(&roles) {
            let mut row = ServerRow { server: server.name(), ..ServerRow::default() };
            if matches!(role, Role::NotServing | Role::Unresponsive(_)) {
                row.problem = Some(role.to_string());
                self.results.down += 1;
            } else {
                // A server that does not allow `srvr` can still be measured.
                let srvr = send_command(server.address, &server.security, "srvr").unwrap_or_default();
                row.role = Fields::from_srvr(&srvr).mode().map(str::to_owned);
                row.version = Fields::from_srvr(&srvr).version().map(str::to_owned);
                row.durability = durability::query(server.address, &server.security, &srvr);
                for notice in Notice::all(&srvr) {
                    if let Notice::Warning(text) = notice {
                        self.results.screen.notes.push(format!("{} warns: {text}", row.server));
                    }
                }
                self.serving.push(server.clone());
            }
            self.results.screen.servers.push(row);
        }
        if self.serving.is_empty() {
            bail!("no server is serving: {}", states().join("; "));
        }
        let leader = roles.iter().position(|role| *role == Role::Leader).map(|index| &servers[index]);
        self.is_list_incomplete = match leader {
            Some(leader) => servers.len() == 1 || count_followers(leader).is_some_and(|count| count >= servers.len()),
            None => roles.contains(&Role::Follower),
        };
        if self.is_list_incomplete {
            let note = "These are not all servers of the ensemble: list all in --servers for a complete result.";
            self.results.screen.notes.push(note.into());
        }
        if self.serving.iter().any(|server| is_not_allowed(&query_mntr(server))) {
            let note = "For the fsync times, and for ZooKeeper's durability, add mntr to the servers' \
                        4lw.commands.whitelist.";
            self.results.screen.notes.push(note.into());
        }
        Ok(())
    }

    /// Counts the servers that have stopped serving during the check as down.
    fn find_failed_servers(&mut self) {
        // A load that fails sets the flag, too.
        if self.stop.is_set() && self.results.failures.is_empty() {
            return;
        }
        let rows = self.results.screen.servers.iter_mut().filter(|row| row.problem.is_none());
        for (row, server) in rows.zip(&self.serving) {
            let problems = (0..FINAL_QUERIES).map(|attempt| {
                std::thread::sleep(FINAL_QUERY_INTERVAL * attempt);
                let role = Some(query_role(server.address, &server.security));
                role.filter(|role| matches!(role, Role::NotServing | Role::Unresponsive(_)))
            });
            if let Some(role) = problems.collect::<Option<Vec<Role>>>().and_then(|mut roles| roles.pop()) {
                row.problem = Some(format!("failed during the check, and {role}"));
                self.results.down += 1;
            }
        }
    }

    fn run_loads(&mut self) -> Result<()> {
        let (serving, time) = (self.serving.clone(), self.args.duration / 3);
        for (index, server) in serving.iter().enumerate() {
            self.show_progress(&format!("measuring the commit latency through {}", server.name()));
            let fsyncs_before = serving.iter().map(fsync_totals).collect_vec();
            let measured = self.run_load(SINGLE_CLIENT, &serving[index..=index], None, time / serving.len() as u32)?;
            // After the load, a JVM has compiled the code that the pings need, too.
            let ping = round_trip::to_server(server.address, &server.security, PINGS, self.stop)?;
            self.record_commit(server, measured, ping.latency_us.percentiles().map(|ping| ping.p50), &fsyncs_before);
        }
        self.show_progress(&format!("measuring the latency at {} writes/s", exact(self.args.rate)));
        self.results.load = Some(self.run_load(AT_RATE, &serving, Some(self.args.rate), time)?);
        self.show_progress("measuring the highest write throughput, which saturates the servers");
        self.results.saturation = Some(self.run_load(SATURATING, &serving, None, time)?);
        Ok(())
    }

    /// Runs `loadgen run` with only writes. Fails unless that completes.
    fn run_load(&mut self, options: &str, servers: &[Server], rate: Option<f64>, time: Duration) -> Result<Measured> {
        let mut args: RunArgs = parse_options(&format!("--quiet --read-ratio 0 --keys 1000 {options}"));
        args.credentials = self.args.servers.credentials().clone();
        args.settings.servers = Some(servers.iter().map(ToString::to_string).collect());
        args.settings.prefix = Some(self.keys.prefix().to_owned());
        args.settings.rate = rate;
        args.settings.warmup = Some(time.mul_f64(WARMUP_SHARE));
        args.settings.duration = Some(time.mul_f64(1.0 - WARMUP_SHARE));
        let output = run::measure(&args.plan().map_err(anyhow::Error::msg)?, SystemTime::now(), self.stop)?;
        self.add_errors(output.totals.errors);
        ensure!(output.measured.failures.is_empty(), "{}", output.measured.failures.join("; "));
        check_interrupt(self.stop)?;
        Ok(output.measured)
    }

    fn add_errors(&mut self, errors: impl IntoIterator<Item = (String, u64)>) {
        for (error, count) in errors {
            *self.results.errors.entry(error).or_default() += count;
        }
    }

    /// Splits a server's commit latency into its parts. The fsyncs of all servers count, because a commit waits for a
    /// quorum of them.
    fn record_commit(&mut self, server: &Server, measured: Measured, ping_us: Option<f64>, before: &[Option<Fsyncs>]) {
        let latency = measured.all.latency_us;
        let mut voters_fsync_us = if self.is_list_incomplete { vec![None] } else { Vec::new() };
        let rows = self.results.screen.servers.iter_mut().filter(|row| row.problem.is_none());
        let mut own_row = None;
        for ((row, other), before) in rows.zip(&self.serving).zip(before) {
            let growth = before.zip(fsync_totals(other)).filter(|_| latency.is_some());
            let growth = growth.map(|(before, after)| (after.count - before.count, after.millis - before.millis));
            // The counters of a server that has restarted say nothing.
            let growth = growth.filter(|(count, _)| *count >= 0.0);
            let fsync_us = growth.filter(|(count, _)| *count > 0.0).map(|(count, millis)| 1e3 * millis / count);
            // ZooKeeper does not report forceSync, but it counts its fsyncs.
            if other.address == server.address && row.is_zookeeper() {
                row.durability = growth.map(|(count, _)| if count == 0.0 { NO_FSYNC } else { ALWAYS }.into());
            }
            if row.is_voter() {
                let skips_fsync = row.is_not_durable() || row.is_zookeeper() && growth == Some((0.0, 0.0));
                voters_fsync_us.push(if skips_fsync { Some(0.0) } else { fsync_us });
            }
            if other.address == server.address {
                row.fsync_us = fsync_us;
                own_row = Some(row);
            }
        }
        if let Some(row) = own_row {
            row.writes = measured.operations - measured.error_replies();
            (row.commit_us, row.round_trip_us) = (latency, ping_us);
            row.parts_us =
                latency.zip(ping_us).map(|(commit, ping)| CommitParts::new(commit.mean, ping, &voters_fsync_us));
            row.mostly = row.parts_us.map(|parts| parts.largest().into());
        }
        self.results.commit.insert(server.name(), measured);
    }

    fn run_failovers(&mut self) -> Result<()> {
        for (name, mut args) in self.args.failovers() {
            // Without successful writes no downtime can be measured, and a fault would only add to the servers' trouble.
            if !self.results.errors.is_empty() || !self.results.failures.is_empty() {
                break;
            }
            self.show_progress(&format!("measuring the write downtime after a {name} of the leader"));
            // A follower that is still behind from the saturating load would prolong the failover.
            self.with_tree(&self.serving, self.stop, |tree| tree.sync(self.keys.prefix()))?;
            check_interrupt(self.stop)?;
            args.znodes.prefix = self.keys.prefix().to_owned();
            args.faults.no_effect_hint = "";
            let results = failover::measure_and_keep_znodes(&args, self.stop)?;
            self.add_errors(results.survivors.plus(&results.displaced).errors);
            // Clients whose writes are rejected never recover, which is no failure of the round.
            let skipped = usize::from(results.has_stalled && !self.results.errors.is_empty());
            let failures = results.failures.iter().skip(skipped);
            self.results.failures.extend(failures.map(|failure| format!("{name}: {failure}")));
            self.results.failovers.insert(name, results);
            check_interrupt(self.stop)?;
        }
        Ok(())
    }

    /// Deletes this check's znodes, and the ancestors that it created, if they are empty.
    fn clean_up(&self, new_ancestors: &[String]) -> Result<()> {
        // After a failure, some servers may be gone.
        let serving = self.serving.iter().position(|server| query_role(server.address, &server.security).serves());
        // An interrupt that ended the check must not stop the cleanup. A second one ends the process.
        self.with_tree(&self.serving[serving.unwrap_or(0)..][..1], &Stop::default(), |tree| {
            tree.sync("/")?;
            // An ACL that has prevented their creation would also reject their deletion.
            let missing = tree.find_missing(&self.keys.ancestry())?;
            if !missing.iter().any(|path| path == self.keys.prefix()) {
                tree.remove_subtree(self.keys.prefix())?;
            }
            let created = new_ancestors.iter().rev().filter(|path| !missing.contains(path));
            created.cloned().try_for_each(|path| tree.remove(&[path]))
        })
    }

    fn with_tree<T>(
        &self,
        servers: &[Server],
        stop: &Stop,
        work: impl FnOnce(&mut Preparation<'_>) -> Result<T, Failure>,
    ) -> Result<T> {
        let servers = &addresses(servers);
        let target = &TargetArgs::new(servers, self.args.servers.credentials().clone(), SETUP_TIMEOUT, SETUP_TIMEOUT);
        Ok(TreeSetup { target, servers, keys: &self.keys, clock: Clock::start(), quiet: true }.prepare(stop, work)?)
    }
}

/// Returns the response to `mntr`, which is empty if the query failed.
fn query_mntr(server: &Server) -> String {
    send_command(server.address, &server.security, "mntr").unwrap_or_default()
}

/// Returns the number of voters that follow a leader; `None` if it does not allow `mntr`.
fn count_followers(leader: &Server) -> Option<usize> {
    Samples::parse(&query_mntr(leader)).number("synced_followers").map(|count| count as usize)
}

/// A server's fsyncs since its start.
#[derive(Clone, Copy)]
struct Fsyncs {
    count: f64,
    millis: f64,
}

/// Returns `None` if the server does not allow `mntr`, or does not report its fsyncs there.
fn fsync_totals(server: &Server) -> Option<Fsyncs> {
    let mntr = query_mntr(server);
    let samples = Samples::parse(&mntr);
    Some(Fsyncs { count: samples.count("fsynctime")?, millis: samples.sum("fsynctime")? })
}
