//! Seeded runs of real nodes with a large state. Each rule must also catch a planted bug.

mod host;
mod world;

use futures::FutureExt as _;
use synod_node::Config;
use synod_testkit::capture::Capture;
use synod_testkit::seeds;

use host::{Bug, MIB};
use world::{PROTOCOLS, STEPS, Verdict, World};

type Scenario = fn(&mut World) -> Verdict;

macro_rules! ensure {
    ($rule:expr, $($complaint:tt)+) => {
        if !$rule {
            return Err(format!($($complaint)+));
        }
    };
}

#[test]
fn a_node_on_a_slow_link_catches_up_in_one_transfer() {
    assert_holds(slow_link, 1);
    assert_holds(|it| slow_link(it.with_markers()), 1);
    assert_catches(slow_link, Bug::ReplacesSnapshot, "2 transfers");
}

#[test]
fn a_receiver_that_hangs_or_crawls_does_not_fill_the_disk_of_its_sender() {
    assert_holds(useless_receiver, 1);
    assert_holds(|it| useless_receiver(it.with_markers()), 1);
    assert_catches(useless_receiver, Bug::WaitsForever, "the log has grown");
}

#[test]
fn a_short_absence_needs_no_snapshot() {
    assert_holds(short_absence, 1);
    assert_catches(short_absence, Bug::RetainsByNumber, "a snapshot for");
}

#[test]
fn the_default_interval_follows_the_state_across_restarts() {
    assert_holds(restarts, 1);
    assert_catches(restarts, Bug::ForgetsSize, "an early snapshot");
    assert_catches(restarts, Bug::ForgetsEntries, "no snapshot");
}

#[test]
fn the_log_has_all_commits_that_a_power_cut_takes_from_the_database() {
    assert_holds(power_cuts, 2);
    assert_catches(power_cuts, Bug::CompactsEarly, "behind its marker");
}

fn assert_holds(scenario: Scenario, seeds: u64) {
    let mut failures = Vec::new();
    for seed in seeds::fresh(seeds) {
        for (name, protocol) in PROTOCOLS {
            let failure = scenario(&mut World::new(protocol, seed, None)).err();
            failures.extend(failure.map(|why| format!("{name}, SYNOD_SEED={seed}: {why}")));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

fn assert_catches(scenario: Scenario, bug: Bug, complaint: &str) {
    let (_, raft) = PROTOCOLS[0];
    let why = scenario(&mut World::new(raft, 1, Some(bug))).unwrap_err();
    assert!(why.contains(complaint), "{bug:?}: {why}");
}

/// Founds a cluster whose state has 40 times the size of its interval. Returns a stopped follower
/// that lacks compacted entries.
fn leave_behind(world: &mut World, state_bytes: u64) -> Verdict<usize> {
    world.config = Config::builder().snapshot_every_bytes(state_bytes / 40);
    let node = world.found(state_bytes)?;
    world.kill(node);
    let last = world.hosts[node].lock().log.last().next();
    world.write_rate = 50 * MIB;
    world.until(60, "nothing is compacted", |it| {
        let is_beyond = |peer: usize| it.hosts[peer % 3].lock().log.compacted().0 > last;
        is_beyond(node + 1) && is_beyond(node + 2)
    })?;
    Ok(node)
}

fn staged_bytes(world: &World, node: usize) -> u64 {
    let staged = world.hosts[node].lock().log.staged();
    staged.map_or(0, |(_, bytes)| bytes)
}

/// Writes take 30 to 45 % of the link. In half of the runs, the receiver restarts in the transfer.
fn slow_link(world: &mut World) -> Verdict {
    let state_bytes = (16 * MIB) << world.rng.below(5);
    let node = leave_behind(world, state_bytes)?;
    let leader = world.leader().unwrap();
    let seconds = world.rng.within(8, 14);
    let percent = world.rng.within(30, 45);
    let restarts = world.rng.below(2) == 0;
    let case = format!(
        "{} MiB in {seconds} s, {percent} % writes, restart: {restarts}, markers: {}",
        state_bytes / MIB,
        world.has_markers
    );
    world.link_rates[node] = Some(state_bytes / seconds);
    world.write_rate = state_bytes / seconds * percent / 100;
    // The snapshots of the fast writes end first.
    world.run(2 * STEPS)?;

    world.start(node);
    let part = world.rng.below(state_bytes * 3 / 4);
    world.until(4 * seconds, &format!("{case}: no progress"), |it| {
        staged_bytes(it, node) > part
    })?;
    if restarts {
        world.kill(node);
        world.start(node);
    }
    if world.bug == Some(Bug::ReplacesSnapshot) {
        world.handle(leader).unwrap().snapshot().now_or_never();
    }
    let receipts = |it: &World| it.hosts[node].lock().receipts;
    world.until(6 * seconds, &format!("{case}: still behind"), |it| {
        receipts(it) > 1 || it.applied(node).plus(10) >= it.applied(leader)
    })?;
    // The node must keep up when its sender compacts again.
    world.run(2 * STEPS)?;
    ensure!(
        receipts(world) == 1,
        "{case}: {} transfers",
        receipts(world)
    );
    ensure!(world.leader() == Some(leader), "{case}: another leader");
    world.converge()
}

/// In a transfer, the link stops, or becomes slower than the writes.
fn useless_receiver(world: &mut World) -> Verdict {
    const STATE: u64 = 64 * MIB;
    let node = leave_behind(world, STATE)?;
    world.write_rate = 0;
    world.run(2 * STEPS)?;
    world.link_rates[node] = Some(STATE / 2);
    world.start(node);
    let part = world.rng.below(STATE * 3 / 4);
    world.until(30, "no transfer", |it| staged_bytes(it, node) > part)?;

    world.write_rate = STATE / 4;
    let rate = world.rng.below(2) * world.rng.below(world.write_rate / 2);
    world.link_rates[node] = Some(rate);
    for _ in 0..16 {
        world.run(STEPS)?;
        let bytes = world.hosts.iter().map(|it| it.lock().log.weight() as u64);
        let mib = bytes.max().unwrap() / MIB;
        // The credit is at most 1.25 S for the snapshot, and as much again for the later entries.
        // The 10 s for which an export stays are 2.5 S, too. The rest is for the next snapshot.
        ensure!(
            mib <= STATE / MIB * 13 / 4,
            "the log has grown to {mib} MiB, at {rate} B/s, markers: {}",
            world.has_markers
        );
    }
    world.link_rates[node] = None;
    world.converge()
}

/// Makes all running nodes take a snapshot.
fn take_snapshots(world: &mut World) -> Verdict {
    world.run(STEPS)?;
    for node in 0..3 {
        let Some(handle) = world.handle(node) else {
            continue;
        };
        handle.snapshot().now_or_never();
        let applied = Some(world.applied(node));
        world.until(30, "a request waits", |it| {
            it.hosts[node]
                .lock()
                .log
                .snapshot()
                .map(|meta| meta.index())
                >= applied
        })?;
    }
    world.run(STEPS)
}

/// A node misses less than a quarter of the state, and more than the 128 MiB that a log retains by
/// number. Its peers take a snapshot meanwhile, and restart.
fn short_absence(world: &mut World) -> Verdict {
    let node = world.found(640 * MIB)?;
    take_snapshots(world)?;
    world.write(64 * MIB)?;
    world.converge()?;
    world.kill(node);
    let mib = world.rng.within(135, 155);
    world.write(mib * MIB)?;
    take_snapshots(world)?;
    for peer in [(node + 1) % 3, (node + 2) % 3] {
        let kept = world.hosts[peer].lock().log.weight() as u64 / MIB;
        ensure!(kept < 170, "the log retains {kept} MiB");
        world.kill(peer);
        world.start(peer);
    }
    world.run(STEPS)?;
    world.start(node);
    world.converge()?;
    ensure!(
        world.hosts[node].lock().receipts == 0,
        "a snapshot for {mib} MiB"
    );
    Ok(())
}

/// The next snapshot is due after 1.25 S, also if the nodes restart on the way.
fn restarts(world: &mut World) -> Verdict {
    const STATE: u64 = 256 * MIB;
    let exports = |it: &World| it.hosts.each_ref().map(|host| host.lock().exports);
    world.found(STATE)?;
    take_snapshots(world)?;
    let first = world.rng.within(STATE / 4, STATE * 3 / 4);
    for bytes in [first, STATE * 6 / 5 - first] {
        world.write(bytes)?;
        world.converge()?;
        for node in 0..3 {
            world.kill(node);
            world.start(node);
        }
        world.converge()?;
        ensure!(exports(world) == [1; 3], "an early snapshot");
    }
    // A start takes 32 MiB of the storage for its overhead.
    world.write(STATE / 10 + 32 * MIB)?;
    world.converge()?;
    ensure!(exports(world) == [2; 3], "no snapshot");
    Ok(())
}

/// The power of one node or of all fails, between two writes or within one.
fn power_cuts(world: &mut World) -> Verdict {
    world.config = Config::builder().snapshot_every_entries(world.rng.within(2, 40));
    world.with_markers().found(4 * MIB)?;
    world.write_rate = 12 * MIB;
    world.until(30, "no markers", |it| {
        it.hosts.iter().all(|host| host.lock().syncs > 1)
    })?;
    let has_exported = world.hosts.iter().any(|host| host.lock().exports > 0);
    ensure!(!has_exported, "an export while all nodes are up");

    for _ in 0..8 {
        let one = world.rng.below(3) as usize;
        let nodes = if world.rng.below(4) == 0 {
            0..3
        } else {
            one..one + 1
        };
        for node in nodes.clone() {
            world.hosts[node].lock().records_left = Some(world.rng.below(20));
        }
        world.run(10)?;
        nodes.clone().for_each(|node| world.cut_power(node));
        let steps = world.rng.below(3 * STEPS);
        world.run(steps)?;
        nodes.for_each(|node| world.start(node));
        let steps = world.rng.below(2 * STEPS);
        world.run(steps)?;
    }
    world.converge()
}

#[test]
fn both_ends_show_a_transfer_in_their_metrics() -> Verdict {
    const STATE: u64 = 8 * MIB;
    for (name, protocol) in PROTOCOLS {
        let capture = Capture::start();
        let world = &mut World::new(protocol, 1, None);
        let node = leave_behind(world, STATE)?;
        world.write_rate = 0;
        world.run(2 * STEPS)?;
        world.link_rates[node] = Some(MIB);
        world.start(node);
        world.until(30, name, |it| staged_bytes(it, node) >= STATE / 2)?;
        let sender = world
            .hosts
            .iter()
            .position(|it| it.lock().has_sent)
            .unwrap();
        let series = |name: &str, end: usize| format!("synod_{name},name=synod,node={}", end + 1);
        let gauge = |name, end| capture.gauge(&series(name, end)) as u64;
        for end in [sender, node] {
            assert_eq!(gauge("transfers_active", end), 1, "{name}");
            let left = gauge("transfer_left_bytes", end);
            assert!(left.abs_diff(STATE / 2) < STATE / 4, "{name}: {left}");
            let rate = gauge("transfer_bytes_per_second", end);
            assert!(rate.abs_diff(MIB) < MIB / 2, "{name}: {rate}");
        }

        world.converge()?;
        world.run(STEPS)?;
        for end in [sender, node] {
            assert_eq!(gauge("transfers_active", end), 0, "{name}");
            assert_eq!(
                capture.counter(&series("transfers_total", end)),
                1,
                "{name}"
            );
        }
    }
    Ok(())
}
