//! The settings of the machine and of the node that follow from a [`Config`].

use std::sync::Arc;
use std::time::Duration;

use synod::core::replicated_log::LogLimits;
use synod::node::ApplyOn;
use synod::node::stream::{self, InsecurePlaintext};
use synod::node::wal::WalConfig;
use synod::{Protocol, Server, ServerBuilder, StartError};

use crate::config::{self, Config, OWN_DIRECTORY, Security};
use crate::error::Error;
use crate::list::{groups, name};
use crate::system;

/// The longest request, whatever `jute.maxbuffer` says, in bytes. The limits of the log follow from
/// it and not from the setting. A leader with a lower setting would otherwise refuse a batch of
/// another server forever, and so block all sessions of that server.
const REQUEST_BYTES: usize = 128 << 20;

/// More than the machine, the node and the transport each add to a request, in bytes.
const ENVELOPE_BYTES: usize = 1 << 20;

/// Returns the settings of the machine.
pub(crate) fn machine(config: &Config) -> Result<synod_zookeeper::Config, Error> {
    if config.max_frame_bytes > REQUEST_BYTES {
        tracing::warn!(
            "lowers jute.maxbuffer to {REQUEST_BYTES}, the longest request that it takes"
        );
    }
    let security = &config.security;
    let mut builder = synod_zookeeper::Config::builder()
        .session_timeouts(config.min_session_timeout, config.max_session_timeout)
        .max_connections_per_address(config.max_connections_per_address.unwrap_or(usize::MAX))
        .max_frame_bytes(config.max_frame_bytes.min(REQUEST_BYTES))
        .commit_timeout(commit_timeout(config))
        .sweep_interval(config.container_check_interval)
        .ttl_nodes(config.has_ttl_nodes)
        .skip_acl(config.skips_acl)
        .reconfig(config.allows_reconfig)
        .quotas(config.enforces_quotas)
        .read_only_mode(config.has_read_only_mode);
    if let Some(mib) = config.client_memory_mib {
        builder = builder.client_memory_bytes(mib.min(usize::MAX >> 20) << 20);
    }
    // The clients of a standalone server have no other server to try.
    if !config.members.is_empty() {
        builder = builder.sync_limit(sync_limit(config));
        announce_times(config);
    }
    if !security.required_schemes.is_empty() {
        builder = builder.required_schemes(security.required_schemes.clone());
    }
    if let Some(users) = security.users.clone() {
        builder = builder.sasl_users(users.into_iter().map(|(name, password)| (name, password.0)));
    }
    for name in &security.sasl_super_users {
        builder = builder.sasl_super_user(name);
    }
    if let Some(subject) = &security.x509_super_user {
        builder = builder.x509_super_user(subject);
    }
    if let Some(limit) = config.max_connections {
        builder = builder.max_connections(limit);
    }
    if let Some(digest) = &config.super_digest {
        builder = builder.super_digest(digest.0.clone());
    }
    builder
        .build()
        .map_err(|error| StartError::setting("zoo.cfg", error).into())
}

/// Returns the time of `syncLimit`, which must outlast an election.
fn sync_limit(config: &Config) -> Duration {
    (config.tick * config.sync_limit).max(Duration::from_secs(1))
}

/// Returns how long an entry may take while the node names a leader.
fn commit_timeout(config: &Config) -> Duration {
    let own = config.members.get(&config.id);
    if config.protocol == Protocol::Raft && own.is_some_and(|it| it.is_observer) {
        // Raft's learner still names its leader when it is cut off, so it gets no extra time.
        sync_limit(config) * 4 / 5
    } else {
        // An entry waits for the sync in flight, and then for its own.
        2 * sync_limit(config)
    }
}

/// Returns the time after which a silent leader is replaced.
///
/// A server holds its answers a third of a session's time-out after its last commit. Half of that
/// time is for noticing a silent leader. A crashed one refuses new links, and needs no time-out.
fn silence(config: &Config) -> Duration {
    let silence = (config.min_session_timeout / 6).min(sync_limit(config) / 3);
    silence.clamp(Duration::from_millis(250), Duration::from_secs(2))
}

/// Logs the times that follow from the ticks, and where ZooKeeper would use others.
fn announce_times(config: &Config) {
    tracing::info!(
        "closes its clients' connections within {:?} if it is cut off (syncLimit); unlike \
         ZooKeeper, it waits {:?} for a commit on slow disks, replaces a silent leader \
         after {}ms, and lets a server catch up for longer than initLimit",
        sync_limit(config),
        commit_timeout(config),
        silence(config).as_millis(),
    );
}

/// Returns the builder of a node on the data directory. This blocks.
pub(crate) fn on_disk(config: &Config) -> Result<ServerBuilder, Error> {
    let cluster = config::cluster(config.protocol);
    let directory = config.data_dir.join(OWN_DIRECTORY);
    let builder = if config.members.is_empty() {
        Server::standalone(cluster, directory)
    } else {
        let builder = ensemble(cluster, config).data(directory);
        builder.wait_for_init(config.waits_for_init)
    };
    // Another thread reads this tail, so later entries could not reuse its memory.
    let wal = WalConfig::builder().tail_bytes(1 << 20).build();
    let builder = builder.wal(wal.expect("any tail is valid"));
    let builder = builder.trusted_network(config.trusts_network);
    Ok(protect(builder, &config.security).join(config.joins))
}

/// Refuses a port for peers or for `synod-ctl` that needs TLS and has none. This blocks.
pub(crate) fn check_ports(config: &Config) -> Result<(), Error> {
    Ok(synod::check_ports(&tune(on_disk(config)?, config))?)
}

/// Sets the TLS between the servers, and the port for `synod-ctl`.
fn protect(mut builder: ServerBuilder, security: &Security) -> ServerBuilder {
    let mut peers: Arc<dyn stream::Security> = Arc::new(InsecurePlaintext);
    let mut operators = Arc::clone(&peers);
    if let Some(tls) = &security.peers {
        peers = Arc::new(tls.clone());
    }
    if let Some(ctl) = &security.ctl {
        builder = builder.clients(ctl.address.to_string());
        builder = builder.client_memory(16 << 20);
        if let Some(protection) = &ctl.protection {
            operators = Arc::new(protection.tls.clone());
            builder = builder.rights(&protection.rights);
        }
    }
    builder.security(peers, operators)
}

/// All founders must be present and empty to found. An empty majority could not tell a first
/// start from the loss of its disks while the servers with data are down.
fn ensemble(cluster: String, config: &Config) -> ServerBuilder {
    // Several lines may have `0.0.0.0` and one port, so `expect_calls` lists those of the others.
    let members = config.members.iter();
    let members = members.filter(|(id, it)| **id == config.id || !it.peer.is_wildcard());
    let peers = members.map(|(id, member)| format!("{}={},", name(*id), member.peer));
    let founders = config.founders().into_iter();
    let builder = Server::named(cluster, name(config.id))
        .peers(String::from_iter(peers))
        .founders(Vec::from_iter(founders.map(name)).join(","))
        // With groups, `members` replaces a voter, because it takes the weights from the list.
        .replace_lost(config.allows_reconfig || !groups::are_in(&config.members));
    match wildcard_for_peers(config) {
        Some(address) => builder.listen(address),
        None => builder,
    }
}

/// Returns the address at which a server listens with `quorumListenOnAllIPs`.
pub(crate) fn wildcard_for_peers(config: &Config) -> Option<String> {
    let own = config.members.get(&config.id);
    let own = &own.filter(|_| config.listens_on_all_addresses)?.peer;
    let needs_ipv6 = own.host.as_ref().is_some_and(|host| host.contains(':'));
    let takes_ipv6 = needs_ipv6 || system::has_dual_stack();
    let host = if takes_ipv6 { "[::]" } else { "0.0.0.0" };
    Some(format!("{host}:{}", own.port))
}

/// Sets the protocol, its time-outs, the limits of the log, and the advice in messages.
pub(crate) fn tune(builder: ServerBuilder, config: &Config) -> ServerBuilder {
    let silence = silence(config);
    let heartbeat = silence / 6;
    let command_bytes = REQUEST_BYTES + ENVELOPE_BYTES;
    let queue_bytes = 2 * command_bytes;
    let limits = LogLimits {
        command_bytes,
        uncommitted_bytes: queue_bytes,
        // Only a start reads so far ahead of the tree, and must fit the memory of a run.
        unapplied_bytes: 2 << 20,
        ..LogLimits::default()
    };
    // A forwarded batch that times out is sent again, which makes a slow link slower.
    let request_timeout = (sync_limit(config) / 2).max(Duration::from_secs(2));
    let raft_limits = limits.clone();
    synod::wording::advise(builder, crate::report::advice)
        .protocol(config.protocol)
        .zab(move |zab| {
            zab.limits(limits).request_timeout(request_timeout)
                .sync_limit(silence)
                .heartbeat_interval(heartbeat)
                // An election waits this long for the vote of the silent leader.
                .finalise_wait(heartbeat / 2)
        })
        .raft(move |raft| {
            raft.limits(raft_limits)
                .request_timeout(request_timeout)
                .election_timeout(silence * 3 / 4..=silence * 5 / 4)
                .heartbeat_interval(heartbeat)
        })
        .node(|node| {
            node.apply_on(ApplyOn::Driver)
                .max_queued_bytes(queue_bytes)
                .accept_on_full_disk(true)
        })
        .transport(move |transport| {
            transport
                .max_frame(command_bytes + ENVELOPE_BYTES)
                .max_outbound_bytes(queue_bytes)
        })
}
