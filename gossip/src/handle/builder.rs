//! The settings and the start of a node.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::pin::pin;
use core::time::Duration;

use futures::channel::mpsc;
use futures::future::{BoxFuture, FutureExt, join, select};
use futures::lock::Mutex;
use synod_core::Clock;
use synod_core::machine::entropy;
use synod_monitor::Task;
use synod_node::{Driver, Environment, Limits};

use super::changes::View;
use super::error::StartError;
use super::network::{Datagrams, Network, NoStorage, SharedClock};
use super::seeds::Seeds;
use super::task::Background;
use super::{Gossip, Shared};
use crate::keys::Keys;
use crate::machine::{Config, ConfigBuilder, Swim};
use crate::message::Life;

const DEFAULT_BIND: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 7946);

const UNREAD_BROADCASTS: usize = 1024;

/// A builder for a [`Gossip`].
#[derive(Clone, Debug)]
#[must_use]
pub struct GossipBuilder {
    config: ConfigBuilder,
    seeds: Option<Vec<String>>,
    bind: SocketAddr,
    advertise: Option<SocketAddr>,
}

impl GossipBuilder {
    pub(super) fn new(cluster: String, name: String) -> Self {
        Self {
            config: Config::builder(cluster, name),
            seeds: None,
            bind: DEFAULT_BIND,
            advertise: None,
        }
    }

    /// Sets a tag: see [`ConfigBuilder::tag`].
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.config = self.config.tag(key, value);
        self
    }

    /// Adds addresses or host names at which this node looks for the cluster. They may include the
    /// node itself. Without this call the node waits until others contact it.
    ///
    /// Each item may be a list with commas, semicolons or white space. A seed without a port gets
    /// the port of [`bind`](Self::bind). A host name may have several addresses or none yet, and is
    /// resolved again while the node runs.
    pub fn seeds(mut self, seeds: impl IntoIterator<Item: ToString>) -> Self {
        let lists = seeds.into_iter().map(|seed| seed.to_string());
        self.seeds.get_or_insert_default().extend(lists);
        self
    }

    /// Sets the address of the UDP socket. Port 0 picks a free port. Default: `0.0.0.0:7946`.
    pub const fn bind(mut self, address: SocketAddr) -> Self {
        self.bind = address;
        self
    }

    /// Sets the address at which other nodes reach this one; port 0 stands for the bound port.
    /// Default: the bound address, or for `0.0.0.0` and `[::]` that of the interface towards the
    /// seeds.
    pub const fn advertise(mut self, address: SocketAddr) -> Self {
        self.advertise = Some(address);
        self
    }

    /// Sets the keys that authenticate packets. Default: none.
    pub fn keys(mut self, keys: Keys) -> Self {
        self.config = self.config.keys(keys);
        self
    }

    /// Sets the time between two probes: see [`ConfigBuilder::probe_interval`].
    pub fn probe_interval(mut self, interval: Duration) -> Self {
        self.config = self.config.probe_interval(interval);
        self
    }

    /// Sets the most members that this node lists: see [`ConfigBuilder::max_members`].
    pub fn max_members(mut self, members: usize) -> Self {
        self.config = self.config.max_members(members);
        self
    }

    /// Binds the socket, and runs the node in a task of the current tokio runtime. Does not wait
    /// for a seed: [`Gossip::changes`] reports the members, or that the node is alone.
    ///
    /// # Errors
    ///
    /// [`StartError`].
    #[cfg(feature = "tokio")]
    pub async fn start(self) -> Result<Gossip, StartError> {
        let seeds = self.parse_seeds()?;
        let clock = synod_time::TokioClock::new();
        let udp = super::udp::Udp::bind(self.bind).await;
        let udp = udp.map_err(|error| StartError::Bind {
            address: self.bind,
            error,
        })?;
        let mut address = self.advertise.unwrap_or(udp.bound);
        if address.port() == 0 {
            address.set_port(udp.bound.port());
        }
        if self.advertise.is_none() && address.ip().is_unspecified() {
            let answers = super::task::resolve(&udp, &clock, &seeds.hosts).await;
            let mut all = seeds.addresses.clone();
            all.extend(answers.into_iter().flatten().flatten());
            address.set_ip(udp.source_towards(all).ok_or(StartError::NoAddress)?);
        }
        let (gossip, node) = self.assemble(address, seeds, Arc::new(udp), Arc::new(clock))?;
        tokio::spawn(node);
        Ok(gossip)
    }

    /// Creates a node on a network and a clock of your own, and returns it with the future that
    /// runs it on any runtime. Dropping that future stops the node as a crash would.
    ///
    /// # Errors
    ///
    /// [`StartError`], also if [`advertise`](Self::advertise) was not called.
    pub fn start_on(
        self,
        network: impl Network + 'static,
        clock: impl Clock + 'static,
    ) -> Result<(Gossip, impl Future<Output = ()> + Send + 'static), StartError> {
        let seeds = self.parse_seeds()?;
        let address = self.advertise.ok_or(StartError::NoAddress)?;
        self.assemble(address, seeds, Arc::new(network), Arc::new(clock))
    }

    fn parse_seeds(&self) -> Result<Seeds, StartError> {
        match &self.seeds {
            Some(lists) => Seeds::parse(lists, self.bind.port()),
            None => Ok(Seeds::default()),
        }
    }

    fn assemble(
        self,
        address: SocketAddr,
        seeds: Seeds,
        network: Arc<dyn Network>,
        clock: Arc<dyn Clock>,
    ) -> Result<(Gossip, BoxFuture<'static, ()>), StartError> {
        let config = self.config.seeds(seeds.addresses.clone()).build(address)?;
        let interval = config.probe_interval;
        let life = Life(entropy().ok_or(StartError::NoEntropy)?);
        let swim = Swim::new(config, life, clock.now());
        let local = swim.status().local;
        let transport = Datagrams {
            network: Arc::clone(&network),
            clock: Arc::clone(&clock),
            task: Task::start("gossip_socket", local.name()),
        };
        let environment = Environment {
            storage: NoStorage,
            transport,
            clock: SharedClock(Arc::clone(&clock)),
        };
        let (driver, machine, events) = Driver::new(swim, environment, Limits::default());
        let task = Task::start("gossip", local.name());
        // The channel has one more place for its sender.
        let (sender, broadcasts) = mpsc::channel(UNREAD_BROADCASTS - 1);
        let shared = Arc::new(Shared {
            machine: machine.clone(),
            view: Arc::new(View::new(local)),
            broadcasts: Mutex::new(broadcasts),
        });
        let handles = Arc::downgrade(&shared);
        let background = Background {
            machine,
            view: Arc::clone(&shared.view),
            clock,
            task: task.needed_while(move || handles.strong_count() > 0),
        };
        let node = async move {
            {
                let running = join(driver.run(), background.pass_events(events, sender));
                let resolving = background.follow_seeds(&*network, seeds, interval);
                // Neither `NoStorage` nor `Datagrams` fails, so the driver ends only on request.
                select(pin!(running), pin!(resolving)).await;
            }
            // `leave` returns when `background` is dropped, and the port must be free by then.
            drop(network);
            background.task.finished();
        };
        Ok((Gossip(shared), node.boxed()))
    }
}
