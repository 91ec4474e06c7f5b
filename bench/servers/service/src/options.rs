//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use lexopt::prelude::*;

use crate::Result;

const HELP: &str = "\
Compares the durable writes of synod-kv, etcd, ZooKeeper and Redis.

  --memory          measure the memory of synod-kv instead; a pass writes each key once
  --reads           measure consistent reads instead
  --kill            measure the longest pause while each node in turn is killed
  --systems LIST    (synod,etcd,zookeeper,redis); also nwr and nwr-overwrite
  --in-flight LIST  numbers of concurrent requests (1,64,1000)
  --seconds N       the length of a pass (2)
  --passes N        (3)
  --keys N          (4000; with --memory 1000000)
  --data DIR        an existing directory on the disk to measure (the temporary directory)
  --synod-kv FILE   another build of synod-kv (this checkout)";

pub struct Options {
    pub measures_memory: bool,
    pub measures_reads: bool,
    pub kills: bool,
    pub systems: Vec<System>,
    pub in_flight: Vec<usize>,
    pub duration: Duration,
    pub passes: usize,
    pub keys: usize,
    pub data: PathBuf,
    pub synod_kv: PathBuf,
}

impl Options {
    pub fn parse() -> Result<Self> {
        let mut options = Self {
            measures_memory: false,
            measures_reads: false,
            kills: false,
            systems: System::DEFAULT.into(),
            in_flight: vec![1, 64, 1000],
            duration: Duration::from_secs(2),
            passes: 3,
            keys: 4000,
            data: std::env::temp_dir(),
            synod_kv: std::env::current_exe()?,
        };
        let (mut parser, mut keys) = (lexopt::Parser::from_env(), None);
        while let Some(argument) = parser.next()? {
            match argument {
                Long("memory") => (options.measures_memory, options.keys) = (true, 1_000_000),
                Long("reads") => options.measures_reads = true,
                Long("kill") => options.kills = true,
                Long("systems") => options.systems = list(&mut parser, System::parse)?,
                Long("in-flight") => options.in_flight = list(&mut parser, count)?,
                Long("seconds") => {
                    options.duration =
                        Duration::from_secs(parser.value()?.parse_with(count)? as u64)
                }
                Long("passes") => options.passes = parser.value()?.parse_with(count)?,
                Long("keys") => keys = Some(parser.value()?.parse_with(count)?),
                Long("data") => options.data = parser.value()?.into(),
                Long("synod-kv") => options.synod_kv = parser.value()?.into(),
                Short('h') | Long("help") => {
                    println!("{HELP}");
                    std::process::exit(0);
                }
                _ => return Err(format!("{}; see --help", argument.unexpected()).into()),
            }
        }
        let keys = keys.unwrap_or(options.keys);
        match options.in_flight.iter().find(|count| **count > keys) {
            Some(count) => {
                Err(format!("--in-flight ({count}) must not exceed --keys ({keys})").into())
            }
            None => Ok(Self { keys, ..options }),
        }
    }
}

fn list<T>(parser: &mut lexopt::Parser, item: fn(&str) -> Result<T>) -> Result<Vec<T>> {
    Ok(parser
        .value()?
        .parse_with(|text| text.split(',').map(item).collect())?)
}

fn count(text: &str) -> Result<usize> {
    match text.parse() {
        Ok(count @ 1..=100_000_000) => Ok(count),
        _ => Err("expected a number from 1 to 100000000".into()),
    }
}

/// A system under test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum System {
    Synod,
    Etcd,
    ZooKeeper,
    Redis,
    /// `synod-replicate`, written with the context of the previous write.
    Nwr,
    /// `synod-replicate`, written so that the last writer wins.
    NwrOverwrite,
}

impl System {
    const DEFAULT: [Self; 4] = [Self::Synod, Self::Etcd, Self::ZooKeeper, Self::Redis];

    fn parse(name: &str) -> Result<Self> {
        let mut all = Self::DEFAULT
            .into_iter()
            .chain([Self::Nwr, Self::NwrOverwrite]);
        let found = all.find(|system| system.name() == name);
        Ok(found.ok_or("expected synod, etcd, zookeeper, redis, nwr or nwr-overwrite")?)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Synod => "synod",
            Self::Etcd => "etcd",
            Self::ZooKeeper => "zookeeper",
            Self::Redis => "redis",
            Self::Nwr => "nwr",
            Self::NwrOverwrite => "nwr-overwrite",
        }
    }

    /// Returns how long the system is loaded before the first pass. A JVM compiles in this time.
    pub fn warm_up(self) -> Duration {
        match self {
            Self::ZooKeeper => Duration::from_secs(40),
            Self::Synod | Self::Etcd | Self::Redis | Self::Nwr | Self::NwrOverwrite => {
                Duration::from_secs(2)
            }
        }
    }
}
