// The table of the pages, which `.ci/book_links.py` and `tidy` read too. Released crates link to
// these modules on docs.rs, so a page keeps its module when its file moves.
//
// `python3 .ci/book.py pages` writes the pages into `manual/`, with links for rustdoc. Only the
// package for the registry has that folder, so only docs.rs and CI set `synod_manual`.
#![cfg_attr(synod_manual, doc = include_str!("../manual/docs/README.md.txt"))]
#![cfg_attr(
    not(synod_manual),
    doc = "The contents of the manual. Each module names its page in the repository. To read and \
           search the pages, run `python3 .ci/book.py serve` in a checkout. On docs.rs, these \
           modules have the whole text."
)]
#![allow(rustdoc::all, reason = "the stage `book` checks the pages")]

#[cfg(synod_manual)]
macro_rules! text {
    ($path:literal) => {
        include_str!(concat!("../manual/", $path, ".txt"))
    };
}

#[cfg(not(synod_manual))]
macro_rules! text {
    ($path:literal) => {
        concat!("The page `", $path, "` of [the manual](crate::manual).")
    };
}

macro_rules! page {
    ($name:ident, $path:literal) => {
        #[doc = text!($path)]
        pub mod $name {}
    };
}

page! { architecture, "docs/architecture.md" }
page! { changelog, "CHANGELOG.md" }
page! { glossary, "docs/glossary.md" }
page! { guarantees, "docs/guarantees.md" }
page! { releases, "docs/releases.md" }

pub mod using {
    //! Writing programs with the crates.
    page! { choosing, "docs/using/choosing.md" }
    page! { commit, "commit/docs/commit.md" }
    page! { durable, "docs/using/durable.md" }
    page! { effects, "docs/using/effects.md" }
    page! { gossip, "leaderless/gossip/docs/gossip.md" }
    page! { groups, "docs/using/groups.md" }
    page! { guide, "docs/using/guide.md" }
    page! { locks, "lock/docs/locks.md" }
    page! { memcached, "hashring/docs/memcached.md" }
    page! { openraft, "docs/using/openraft.md" }
    page! { outbox, "commit/docs/outbox.md" }
    page! { multiplex, "base/node/docs/multiplex.md" }
    page! { own_io, "base/node/docs/own-io.md" }
    page! { own_loop, "raft/docs/own-loop.md" }
    page! { registers, "leaderless/replicate/docs/registers.md" }
    page! { replication, "leaderless/replicate/docs/replication.md" }
    page! { sagas, "commit/docs/sagas.md" }
    page! { services, "docs/using/services.md" }
    page! { tables, "docs/using/tables.md" }
    page! { testing, "docs/using/testing.md" }
    page! { transport, "docs/using/transport.md" }
    page! { upgrades, "docs/using/upgrades.md" }
    page! { xa, "commit/docs/xa.md" }
}

pub mod operating {
    //! Running a cluster.
    page! { backup, "docs/operating/backup.md" }
    page! { comparing_replicas, "docs/operating/comparing-replicas.md" }
    page! { deployment, "docs/operating/deployment.md" }
    page! { disk, "docs/operating/disk.md" }
    page! { keeper_monitoring, "servers/keeper/docs/keeper-monitoring.md" }
    page! { keeper_security, "servers/keeper/docs/keeper-security.md" }
    page! { keeper, "servers/keeper/docs/keeper.md" }
    page! { members, "docs/operating/members.md" }
    page! { messages, "docs/reference/messages.md" }
    page! { monitoring, "docs/operating/monitoring.md" }
    page! { recovery, "docs/operating/recovery.md" }
    page! { sites, "docs/operating/sites.md" }
    page! { starting, "docs/operating/starting.md" }
    page! { tls, "docs/operating/tls.md" }
    page! { zookeeper, "servers/keeper/docs/zookeeper.md" }
}

pub mod algorithms {
    #![doc = text!("examples/tour/docs/README.md")]
    page! { atomic_commit, "examples/tour/docs/atomic-commit.md" }
    page! { consistent_hashing, "examples/tour/docs/consistent-hashing.md" }
    page! { fast_paxos, "examples/tour/docs/fast-paxos.md" }
    page! { gossip, "examples/tour/docs/gossip.md" }
    page! { locks, "examples/tour/docs/locks.md" }
    page! { multi_paxos, "examples/tour/docs/multi-paxos.md" }
    page! { nwr, "examples/tour/docs/nwr.md" }
    page! { paxos, "examples/tour/docs/paxos.md" }
    page! { raft, "examples/tour/docs/raft.md" }
    page! { zab, "examples/tour/docs/zab.md" }
}

pub mod internals {
    //! How the code works.
    page! { backup_format, "dev/docs/backup-format.md" }
    page! { cap, "examples/cap/docs/cap.md" }
    page! { conventions, "dev/docs/conventions.md" }
    page! { datagrams, "dev/docs/datagrams.md" }
    page! { key_value_format, "dev/docs/key-value-format.md" }
    page! { membership, "dev/docs/membership.md" }
    page! { releasing, "dev/docs/releasing.md" }
    page! { replica, "dev/docs/replica.md" }
    page! { server, "dev/docs/server.md" }
    page! { verification, "dev/docs/verification.md" }
}

pub mod results {
    #![doc = text!("bench/results/README.md")]
    page! { build, "bench/results/build.md" }
    page! { consensus, "bench/results/consensus.md" }
    page! { correctness, "bench/results/correctness.md" }
    page! { crates, "bench/results/crates.md" }
    page! { embedded, "bench/results/embedded.md" }
    page! { service, "bench/results/service.md" }
}
