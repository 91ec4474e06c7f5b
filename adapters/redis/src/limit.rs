//! The store of distributed rate limiters.

use alloc::sync::Arc;
use core::time::Duration;

use synod_limit::Algorithm;
use synod_limit::distributed::{Action, Request, Store, StoreError, Verdict};
use synod_lock::ServerError;

use crate::connection::Connection;
use crate::error::{CommandError, InvalidSetting};
use crate::failure::classify;
use crate::prefix;
use crate::script::Script;

static DECIDE: Script = Script::new(concat!(
    include_str!("clock.lua"),
    include_str!("limit/meters.lua"),
    include_str!("limit/decide.lua")
));

const ONE_NODE: &str = "this connection reaches only one node of a Cluster: use `from_url`";

/// The [`Store`] of a [`Distributed`](synod_limit::distributed::Distributed) limiter on one Redis
/// server, on Sentinels or in a Cluster. Clones share the connection.
///
/// ```no_run
/// use synod_limit::distributed::{Distributed, Outage};
/// use synod_limit::{Quota, TokioClock};
/// use synod_redis::RedisLimits;
///
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let store = RedisLimits::from_url("redis://cache:6379")?;
/// let outage = Outage::Local(Quota::per_minute(20));
/// let api = Distributed::new("api", store, Quota::per_minute(100), outage, TokioClock::new())?;
/// api.check("ada").await?;
/// # Ok(()) }
/// ```
///
/// A decision is one script, which reads the server's clock. Each bandwidth of a client has the key
/// `synod:limit:{NAME:CLIENT}:ALGORITHM:MICROSECONDS`, which expires when its usage does. Delete it to reset the client.
///
/// If the server's clock steps back, each client continues with the usage of its last grant. A step
/// forward counts as time that has passed, unless it undoes a step back of the last hour.
///
/// Set `maxmemory`, since it is the only bound on keys. Under the policy `noeviction`, a full server fails each grant, and the
/// limiter's policy for outages decides. Under other policies, an evicted client gets a new burst.
///
/// # Failovers and Clusters
///
/// During a failover, the limiter's `Outage` decides. Afterwards, the limiter has forgotten the
/// grants that had not reached the promoted replica.
///
/// In a Cluster, the keys spread over all nodes, unless the prefix has a hash tag. A plain
/// `redis://` URL of one node also works, because the store asks the server once whether it is in a
/// Cluster.
///
/// If one node of a Cluster fails, `Outage` decides for the keys on that node. It decides for all
/// keys only if three requests in a row fail, and no request has succeeded within the limiter's
/// time-out. The limiter then sends one request a second to Redis, for any key, and returns to
/// normal when such a request reaches a live node.
#[derive(Clone, Debug)]
pub struct RedisLimits {
    connection: Arc<dyn Connection>,
    prefix: String,
}

impl RedisLimits {
    /// Uses a connection or a pool. In a Cluster it must follow redirections.
    pub fn new(connection: impl Connection) -> Self {
        Self {
            connection: Arc::new(connection),
            prefix: prefix::DEFAULT.to_owned(),
        }
    }

    /// Uses the server, the Sentinels or the Cluster at a URL, or the server at `HOST:PORT`.
    /// Decisions connect and reconnect, on tokio.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] unless the text names exactly one server.
    #[cfg(feature = "redis")]
    pub fn from_url(url: &str) -> Result<Self, InvalidSetting> {
        crate::driver::Reconnecting::from_url(url).map(Self::new)
    }

    /// Sets the beginning of all keys. Default: `synod:`.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] if it is empty, or has a control character.
    pub fn prefix(mut self, prefix: &str) -> Result<Self, InvalidSetting> {
        prefix::check(prefix)?;
        prefix.clone_into(&mut self.prefix);
        Ok(self)
    }

    async fn run(&self, keys: &[String], arguments: &[String]) -> Result<String, StoreError> {
        let [keys, arguments] =
            [keys, arguments].map(|words| Vec::from_iter(words.iter().map(String::as_str)));
        let reply = DECIDE.run(&*self.connection, &keys, &arguments).await;
        reply.map_err(|error| self.failure(error))
    }

    fn failure(&self, error: CommandError) -> StoreError {
        match classify(self.connection.address(), error) {
            ServerError::Unreachable(text) if text.contains(": MOVED ") => {
                StoreError::Unreachable(format!("{text}: {ONE_NODE}"))
            }
            ServerError::Unreachable(text) => StoreError::Unreachable(text),
            ServerError::Unknown(text) => StoreError::Unknown(text),
            ServerError::Unusable(text) => StoreError::Unusable(text),
        }
    }
}

#[async_trait::async_trait]
impl Store for RedisLimits {
    async fn decide(&self, request: &Request) -> Result<Verdict, StoreError> {
        let action = match request.action() {
            Action::Take => "take",
            Action::Peek => "peek",
            Action::GiveBack => "give back",
        };
        let mut keys = Vec::new();
        let mut arguments = vec![
            action.to_owned(),
            request.units().to_string(),
            request.within().as_micros().to_string(),
        ];
        for bandwidth in request.bandwidths() {
            let (algorithm, period) = (name(bandwidth.algorithm()), bandwidth.period().as_micros());
            keys.push(format!(
                "{}limit:{{{}}}:{algorithm}:{period}",
                self.prefix,
                request.key()
            ));
            arguments.extend([
                algorithm.to_owned(),
                bandwidth.count().to_string(),
                bandwidth.burst().to_string(),
                period.to_string(),
            ]);
        }
        let mut reply = self.run(&keys, &arguments).await?;
        // Few requests need these keys. Declaring them always would fail each request while its
        // slot migrates, since a Cluster then refuses a command of which only some keys exist.
        if reply == "marks" {
            let marks = |kind| Vec::from_iter(keys.iter().map(|key| format!("{key}:{kind}")));
            let keys = [keys.clone(), marks("raised"), marks("stepped")].concat();
            reply = self.run(&keys, &arguments).await?;
        }
        let unreadable = || CommandError::NoReply(format!("the reply {reply:.80} is unreadable"));
        verdict(&reply).ok_or_else(|| self.failure(unreadable()))
    }
}

const fn name(algorithm: Algorithm) -> &'static str {
    match algorithm {
        Algorithm::TokenBucket => "bucket",
        Algorithm::LeakyQueue => "queue",
        Algorithm::FixedWindow => "fixed",
        Algorithm::SlidingWindow => "sliding",
        Algorithm::SlidingLog => "log",
    }
}

fn verdict(reply: &str) -> Option<Verdict> {
    let micros = |text: &str| text.parse().ok().map(Duration::from_micros);
    match Vec::from_iter(reply.split(' '))[..] {
        ["wait", wait] => micros(wait).map(Verdict::Wait),
        ["granted", delay, remaining, reset] => Some(Verdict::Granted {
            delay: micros(delay)?,
            remaining: remaining.parse().ok()?,
            reset: micros(reset)?,
        }),
        _ => None,
    }
}
