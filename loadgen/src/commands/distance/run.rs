//! One run of a system: starts a server and clients in each region, measures an undisturbed load, and then two network
//! partitions.

use super::args::DistanceArgs;
use super::clients::{Clients, POLL_INTERVAL, PREFIX, znode_path};
use super::link::LinkProperties;
use super::network::Network;
use super::proxy::{self, Routes};
use super::results::{Partition, RegionResult, Role, RunResult};
use super::samples::longest_gap;
use super::topology::Topology;
use super::{nat, packets, tun};
use crate::arguments::credentials::Credentials;
use crate::arguments::server_list::{self, Server, with_default_ids};
use crate::arguments::target::TargetArgs;
use crate::faults::task::join;
use crate::measurement::prepare::TreeSetup;
use crate::measurement::scheduled::Observations;
use crate::measurement::setup::check_interrupt;
use crate::servers::ensemble::Ensemble;
use crate::servers::launch::{Plan, recreate_dir};
use crate::servers::role::await_leader;
use crate::servers::variant::{Variant, file_name};
use anyhow::{Result, bail};
use loadgen_driver::engine::{Clock, Nanos, OpKind, SECOND, Stop, millis, nanos};
use loadgen_driver::keyspace::KeySpace;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::Duration;

/// Duration of the undisturbed load between two phases of a run.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// Runs a system once. Returns the results and the system's version, if its servers report one.
pub fn run(
    args: &DistanceArgs,
    topology: &Topology,
    variant: &Variant,
    repetition: u32,
    stop: &Stop,
) -> Result<(RunResult, Option<String>)> {
    let clock = Clock::start();
    let regions = topology.regions.len();
    let name = format!("{}-{repetition}", file_name(&variant.name));
    let dir = recreate_dir(&args.dir, &name)?;
    let log = args.logs.as_ref().unwrap_or(&dir).join(&name);
    let properties = LinkProperties { topology: topology.clone(), jitter: args.jitter.clone(), loss: args.loss };
    let (plan, network) = if args.packets {
        let device = tun::create_in_new_namespace()?;
        let address = |from, to| if from == to { nat::SERVER_ADDRESS } else { nat::address(from, to) };
        let plan = Plan::prepare_with_routes(variant, regions, &dir, &log, |from, to, port| {
            Ok((address(from, to), port).into())
        })?;
        (plan, packets::start(device, properties, clock, u64::from(repetition))?)
    } else {
        let mut routes = Routes::default();
        let plan = Plan::prepare_with_routes(variant, regions, &dir, &log, |from, to, port| {
            let proxy_port = if from == to { port } else { routes.add(from, to, port)? };
            Ok((Ipv4Addr::LOCALHOST, proxy_port).into())
        })?;
        (plan, proxy::start(routes, properties, clock, u64::from(repetition))?)
    };
    let ensemble = Ensemble::start(variant, plan, Credentials::default(), stop)?;
    let servers: Result<Vec<Server>, String> = ensemble.addresses().iter().map(|address| address.parse()).collect();
    let servers = with_default_ids(&servers.map_err(anyhow::Error::msg)?);
    let version = ensemble.query_version();
    let leader = await_leader(&servers, args.timeout, stop)?;
    create_znodes(args, &servers, clock, stop)?;
    let clients = Clients::new(server_list::addresses(&servers), args.session_timeout, clock)?;
    let mut experiment = Experiment { args, topology, servers, network, clients, clock, stop };
    let result = experiment.run(leader)?;
    // Errors of a session that is being closed do not matter.
    let _ = experiment.clients.pool.close(SECOND);
    Ok((result, version))
}

/// Creates the znodes that clients write and read, and waits until all servers have them.
fn create_znodes(args: &DistanceArgs, servers: &[Server], clock: Clock, stop: &Stop) -> Result<()> {
    let addresses = server_list::addresses(servers);
    let target = TargetArgs::new(&addresses, Credentials::default(), args.session_timeout, args.timeout);
    let keys = KeySpace::new(PREFIX, 1, 1)?;
    let setup = TreeSetup { target: &target, servers: &addresses, keys: &keys, clock, quiet: true };
    setup.prepare(stop, |tree| {
        tree.create_prefix()?;
        tree.create(&(0..servers.len()).map(znode_path).collect::<Vec<_>>())?;
        tree.sync(PREFIX)
    })?;
    Ok(())
}

/// The running servers, network and clients of one run.
struct Experiment<'a> {
    args: &'a DistanceArgs,
    topology: &'a Topology,
    servers: Vec<Server>,
    network: Network,
    clients: Clients,
    clock: Clock,
    stop: &'a Stop,
}

impl Experiment<'_> {
    fn run(&mut self, leader: usize) -> Result<RunResult> {
        self.clients.pool.connect_all(nanos(self.args.timeout), usize::MAX, self.stop, |_| {})?;
        self.clients.start_load(self.args.rate);
        self.run_for(self.args.warmup)?;
        // Without a warm-up there may be no reply yet, and so no epoch.
        let deadline = self.clock.now() + nanos(self.args.timeout);
        if !self.clients.run_until(deadline, self.stop, |observations, _| observations.epoch > 0)? {
            check_interrupt(self.stop)?;
            bail!("no client request succeeded within {} s after the warm-up", self.args.timeout.as_secs());
        }
        let started_at = self.clock.now();
        let epoch = self.clients.pool.observations.epoch;
        self.run_for(self.args.duration)?;
        let measured = started_at..self.clock.now();
        self.settle()?;
        let regions = (0..self.topology.regions.len()).map(|region| self.region_result(region, leader, &measured));
        let regions = regions.collect();
        let leader_changes = self.clients.pool.observations.epoch - epoch;
        let leader = self.region_name(leader);
        let mut result = RunResult {
            leader,
            leader_changes,
            regions,
            partitions: Vec::new(),
            errors: BTreeMap::new(),
            failure: None,
        };
        if !self.args.cut.is_zero() {
            for role in [Role::Leader, Role::Follower] {
                match self.measure_partition(role) {
                    Ok(partition) => result.partitions.push(partition),
                    Err(error) => {
                        // Earlier measurements stay valid.
                        result.failure = (!self.stop.is_set()).then(|| format!("{error:#}"));
                        break;
                    }
                }
            }
        }
        result.errors.clone_from(&self.clients.pool.observations.errors);
        Ok(result)
    }

    fn region_name(&self, region: usize) -> String {
        self.topology.regions[region].clone()
    }

    fn run_for(&mut self, time: Duration) -> Result<()> {
        let deadline = self.clock.now() + nanos(time);
        self.clients.run_until(deadline, self.stop, |_, _| false)?;
        Ok(check_interrupt(self.stop)?)
    }

    /// Continues the load until every client has succeeded with an operation scheduled after now, and then for
    /// [`SETTLE_TIME`].
    fn settle(&mut self) -> Result<()> {
        let now = self.clock.now();
        let regions = 0..self.topology.regions.len();
        let timeout = self.args.timeout;
        let all_replied = self.clients.run_until(now + nanos(timeout), self.stop, |observations, _| {
            regions.clone().all(|region| {
                [OpKind::Set, OpKind::Get].iter().all(|kind| observations.has_reply_since(region, *kind, now))
            })
        })?;
        check_interrupt(self.stop)?;
        if !all_replied {
            bail!(
                "not all clients received a response within {} s, although there was no network partition",
                timeout.as_secs()
            );
        }
        self.run_for(SETTLE_TIME)
    }

    fn region_result(&self, region: usize, leader: usize, period: &Range<Nanos>) -> RegionResult {
        let observations = &self.clients.pool.observations;
        let times = |kind| {
            observations
                .latencies(|sample| (sample.group, sample.kind) == (region, kind) && period.contains(&sample.intended))
        };
        let round_trip = if region == leader {
            self.topology.quorum_round_trip(leader)
        } else {
            self.topology.round_trip(region, leader)
        };
        let (writes_us, reads_us) = (times(OpKind::Set), times(OpKind::Get));
        let write_round_trips = match writes_us.percentiles() {
            Some(latency) if round_trip > 0 => Some(latency.p50 * 1e3 / round_trip as f64),
            _ => None,
        };
        RegionResult {
            region: self.region_name(region),
            round_trip_ms: millis(round_trip),
            writes_us,
            write_round_trips,
            reads_us,
        }
    }

    /// Waits for a leader, and returns its region. The clients continue meanwhile.
    fn await_leader(&mut self) -> Result<usize> {
        let (servers, timeout, stop) = (self.servers.clone(), self.args.timeout, self.stop.clone());
        let query = std::thread::spawn(move || await_leader(&servers, timeout, &stop));
        while !query.is_finished() {
            let poll_until = self.clock.now() + POLL_INTERVAL;
            // The query thread reacts to an interrupt. With `self.stop` here, this loop would spin until it has.
            self.clients.run_until(poll_until, &Stop::default(), |_, _| false)?;
        }
        check_interrupt(self.stop)?;
        join(query)
    }

    /// Partitions the leader's region, or the region nearest to it, so that the quorum must include a more distant
    /// server. Then heals the partition, and waits for the region to recover.
    fn measure_partition(&mut self, role: Role) -> Result<Partition> {
        let leader = self.await_leader()?;
        let region = if role == Role::Leader { leader } else { self.topology.nearest(leader) };
        let partitioned_at = self.clock.now();
        let timeout = nanos(self.args.timeout);
        self.network.partition(region)?;
        let others: Vec<usize> = (0..self.topology.regions.len()).filter(|other| *other != region).collect();
        let earliest_heal_at = partitioned_at + nanos(self.args.cut);
        let have_others_written =
            self.clients.run_until(partitioned_at + timeout, self.stop, |observations, now| {
                now >= earliest_heal_at
                    && others.iter().all(|other| observations.has_reply_since(*other, OpKind::Set, partitioned_at))
            })?;
        let healed_at = self.clock.now();
        self.network.heal()?;
        check_interrupt(self.stop)?;
        let (name, seconds) = (self.region_name(region), self.args.timeout.as_secs());
        if !have_others_written {
            bail!("{name} was partitioned, and not all other regions could write within {seconds} s");
        }
        let has_recovered =
            |observations: &Observations, _| observations.first_write_after(region, healed_at).is_some();
        self.clients.run_until(healed_at + timeout, self.stop, has_recovered)?;
        check_interrupt(self.stop)?;
        let Some(recovered_at) = self.clients.pool.observations.first_write_after(region, healed_at) else {
            bail!("{name} could not write within {seconds} s after its network partition was healed");
        };
        self.settle()?;
        let leader_afterwards = self.await_leader()?;
        let observations = &self.clients.pool.observations;
        let last_read = observations.samples.iter().rev().find(|sample| {
            (sample.group, sample.kind) == (region, OpKind::Get)
                && (partitioned_at..healed_at).contains(&sample.answered)
        });
        let count_in_region = |events: &[(usize, Nanos)]| {
            events
                .iter()
                .filter(|(group, when)| *group == region && (partitioned_at..recovered_at).contains(when))
                .count()
        };
        Ok(Partition {
            region: name,
            had_leader: role == Role::Leader,
            duration_ms: millis(healed_at - partitioned_at),
            write_downtime_ms: millis(longest_gap(&observations.samples, region, partitioned_at, healed_at)),
            reads_available_ms: millis(last_read.map_or(0, |sample| sample.answered - partitioned_at)),
            connections_lost: count_in_region(&observations.losses),
            sessions_expired: count_in_region(&observations.expired),
            recovery_ms: millis(recovered_at - healed_at),
            leader_afterwards: self.region_name(leader_afterwards),
        })
    }
}
