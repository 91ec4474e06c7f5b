//! The servers of synod beside etcd, ZooKeeper and Redis, each as real processes.

mod bare;
mod client;
mod failover;
mod footprint;
mod freezes;
mod many;
mod map;
mod nwr;
mod options;
mod rates;
mod session;
mod side;
mod slow_disk;
mod typed;
mod watches;

use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum as _;
use synod_bench::{Bench, Result, exit_code};
use synod_bench_servers::System::*;

use options::{Options, Section};
use side::{Side, VALUE_BYTES};

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let arguments = Vec::from_iter(arguments.iter().map(|text| text.to_str().unwrap_or("?")));
    match arguments[..] {
        ["serve", ..] => synod_kv::main(),
        ["node", id, members, clients, data, ref listen @ ..] => {
            exit_code(nwr::serve(id, members, clients, data, listen))
        }
        ["map", name, peers, clients, ref kind @ ..] => {
            exit_code(serve_map(name, peers, clients, kind))
        }
        ["bare", bytes, address, ref followers @ ..] => {
            exit_code(bare::serve(bytes, address, followers))
        }
        [config @ "./zoo.cfg"] => exit_code(serve_keeper(config)),
        _ => synod_bench_servers::main("service", run),
    }
}

/// Runs a node of the map on tokio's default runtime.
#[tokio::main]
async fn serve_map(name: &str, peers: &str, clients: &str, kind: &[&str]) -> Result {
    let server = synod::Server::named(map::CLUSTER, name).peers(peers);
    let mut server = server.clients(clients).data("db");
    if kind == ["tables"] {
        let tables = synod::tables::Tables::<map::DiskMap>::open("tables")?;
        return Ok(server.start_durable(tables).await?.stopped().await?);
    }
    if kind == ["slow"] {
        server = server.storage(slow_disk::open("log")?);
    }
    Ok(server.start(map::Map::default()).await?.stopped().await?)
}

/// Runs a node on one thread, as the program `synod-keeper` does.
#[tokio::main(flavor = "current_thread")]
async fn serve_keeper(config: &str) -> Result {
    let keeper = synod_keeper::Keeper::start(synod_keeper::Config::load(config)?).await?;
    Ok(keeper.stopped().await?)
}

async fn run(bench: &Bench, options: Options) -> Result {
    let options = &options;
    let warm_up = Duration::from_secs(bench.pick(60, 30));
    let keys = options.keys.unwrap_or(Options::KEYS);
    let mut tried = Vec::new();
    let mut running = Vec::new();

    for &section in Section::value_variants() {
        let systems: &[_] = match section {
            _ if !options.wants(bench, section) => continue,
            Section::Typed | Section::Memory if !options.includes(Synod) => continue,
            Section::Freezes | Section::Many if !options.includes(Typed) => continue,
            Section::Typed | Section::Memory | Section::Freezes => &[],
            Section::Variants | Section::Distant | Section::Many => &[],
            Section::Watches => &[Synod, Typed, Tables],
            Section::Writes => &[
                Synod,
                Typed,
                Tables,
                Nwr,
                NwrOverwrite,
                Etcd,
                ZooKeeper,
                Redis,
                Bare,
            ],
            Section::Reads => &[Synod, Typed, Tables, Nwr, Etcd, ZooKeeper, Redis],
            Section::Keeper => &[Keeper, ZooKeeper, Bare],
            Section::Idle => &[Keeper, ZooKeeper],
            Section::Failover => &[
                Synod, SynodPaxos, SynodZab, Nwr, Keeper, Etcd, EtcdTuned, ZooKeeper,
            ],
        };

        // A system starts with its first table and stays, so it is warmed up only once.
        for &system in systems {
            if options.includes(system) && !tried.contains(&system) && system.is_installed(bench) {
                eprintln!("warming up {}", system.name());
                for build in options.builds(system) {
                    let side = Side::start(system, build, options, keys, VALUE_BYTES).await?;
                    let result = side.warm_up(options.warm_up.unwrap_or(warm_up)).await;
                    side.cluster.explain(result)?;
                    running.push(side);
                }
            }
            tried.push(system);
        }

        let find = |&system| running.iter().filter(move |it| it.cluster.system == system);
        let sides = &Vec::from_iter(systems.iter().flat_map(find));
        match section {
            Section::Typed => typed::run(bench, options).await?,
            Section::Memory => footprint::memory(bench, options).await?,
            Section::Freezes => freezes::run(bench, options).await?,
            Section::Variants => rates::variants(bench, options).await?,
            Section::Distant => rates::distant(bench, options).await?,
            Section::Many => many::run(bench, options).await?,
            Section::Watches => watches::run(bench, options, sides).await?,
            Section::Writes => rates::writes(bench, options, sides).await?,
            Section::Reads => rates::reads(bench, options, sides).await?,
            Section::Keeper => rates::keeper(bench, options, sides).await?,
            Section::Idle => footprint::idle(bench, sides).await?,
            Section::Failover => failover::run(bench, options, sides).await?,
        }
    }

    let part = &bench.report().parts[0];
    if part.tables.is_empty() && part.left_out.is_empty() {
        return Err("these sections measure none of these --systems".into());
    }
    Ok(())
}
