//! The `tower` layer that limits HTTP requests.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use core::borrow::Borrow as _;
use core::cmp::Reverse;
use core::fmt;
use core::task::{Context, Poll};
use core::time::Duration;
use std::sync::OnceLock;

use futures::future::BoxFuture;
use http::header::{HeaderName, HeaderValue, RETRY_AFTER};
use http::{HeaderMap, Request, Response, StatusCode};
use synod_time::Clock;
use tower_layer::Layer;
use tower_service::Service;

use crate::decision::{Allowance, Operation, Refused};
use crate::distributed::{Distributed, Error};
use crate::error::InvalidSetting;
use crate::keyed::{Key, Policy};
use crate::limiter::KeyedLimiter;
use crate::quota::Quota;
use crate::resilience::service::{call_when_ready, respond};

const RATE_LIMIT: HeaderName = HeaderName::from_static("ratelimit");
const RATE_LIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");

const STORE_HAS_FAILED: &str = "the store of the rate limiter has failed";

/// A layer that takes one unit for each HTTP request, or its [`cost`](Self::cost).
/// `examples/web_handler.rs` uses it with axum.
///
/// | case | response |
/// |---|---|
/// | granted | that of the inner service, with `RateLimit` and `RateLimit-Policy`; the request has the [`Allowance`] as an extension |
/// | over the limit | 429 with the same fields and `Retry-After` |
/// | the rule of the key has a quota of zero | 429 with the same fields, without `Retry-After` |
/// | the cost exceeds the burst | 429 without these fields |
/// | the key is too long | 400 |
/// | the store fails, and the policy is to refuse | 503 with `Retry-After` |
/// | no key, or an invalid quota | 500 |
///
/// If layers are stacked, the fields describe the quota with the fewest units left, and among those
/// the one with the longest wait.
///
/// A refusal has its cause as text, except for the error of a store, which could reveal addresses.
/// A logging layer finds each [`Error`] as an extension of the response. The text needs a body with
/// `From<String>`; for another body or content, use [`on_refusal`](Self::on_refusal).
pub struct RateLimitLayer<L, F, E = (), U = ()> {
    shared: Arc<Shared<L>>,
    key: Arc<F>,
    refusal: Arc<E>,
    cost: Arc<U>,
}

struct Shared<L> {
    limiter: Arc<L>,
    policy: PolicyField,
}

/// The value of `RateLimit-Policy` for the first quota, which is usually that of most keys.
#[derive(Default)]
struct PolicyField(OnceLock<(Quota, HeaderValue)>);

impl PolicyField {
    fn of(&self, quota: &Quota) -> HeaderValue {
        let print = || value(quota.policy_header());
        match self.0.get_or_init(|| (*quota, print())) {
            (first, field) if first == quota => field.clone(),
            _ => print(),
        }
    }
}

impl<L: Admit, F> RateLimitLayer<L, F> {
    /// Creates a layer that finds the key of each request with `key`. There is no default, since only the application knows
    /// which [`Proxies`](crate::Proxies) to believe.
    pub fn new<B>(limiter: Arc<L>, key: F) -> Self
    where
        F: Fn(&Request<B>) -> Option<L::Key>,
    {
        let policy = PolicyField::default();
        Self {
            shared: Arc::new(Shared { limiter, policy }),
            key: Arc::new(key),
            refusal: Arc::new(()),
            cost: Arc::new(()),
        }
    }
}

impl<L, F, E, U> RateLimitLayer<L, F, E, U> {
    /// Takes as many units for each request as `cost` returns. Default: one.
    ///
    /// ```
    /// use axum::{Router, extract::Request, routing::get};
    /// use synod_limit::{Quota, RateLimitLayer};
    ///
    /// let user = |request: &Request| request.headers().get("x-user").cloned();
    /// let cost = |request: &Request| if request.uri().path() == "/search" { 10 } else { 1 };
    /// let limit = RateLimitLayer::local(Quota::per_minute(100), user)?.cost(cost);
    /// let app: Router = Router::new().route("/search", get("ok")).layer(limit);
    /// # Ok::<(), synod_limit::InvalidSetting>(())
    /// ```
    pub fn cost<B, V>(self, cost: V) -> RateLimitLayer<L, F, E, V>
    where
        V: Fn(&Request<B>) -> u32,
    {
        RateLimitLayer {
            shared: self.shared,
            key: self.key,
            refusal: self.refusal,
            cost: Arc::new(cost),
        }
    }

    /// Passes each refusal through `map`, which may return any status and any type of body.
    ///
    /// `map` gets the layer's own response with its fields, and with the [`Error`] as an extension
    /// unless the request has no key.
    ///
    /// ```
    /// use axum::{Router, body::Body, extract::Request, routing::get};
    /// use synod_limit::{Quota, RateLimitLayer};
    ///
    /// let user = |request: &Request| request.headers().get("x-user").cloned();
    /// let limit = RateLimitLayer::local(Quota::per_minute(100), user)?;
    /// let limit = limit.on_refusal(|mut refusal| {
    ///     refusal.headers_mut().insert("content-type", "application/json".parse().unwrap());
    ///     refusal.map(|_text| Body::from(r#"{"error":"refused"}"#))
    /// });
    /// let app: Router = Router::new().route("/", get("ok")).layer(limit);
    /// # Ok::<(), synod_limit::InvalidSetting>(())
    /// ```
    pub fn on_refusal<M, R>(self, map: M) -> RateLimitLayer<L, F, M, U>
    where
        M: Fn(Response<String>) -> Response<R>,
    {
        RateLimitLayer {
            shared: self.shared,
            key: self.key,
            refusal: Arc::new(map),
            cost: self.cost,
        }
    }
}

impl<K: Key<Owned = K> + Send + Sync + 'static, F> RateLimitLayer<KeyedLimiter<K>, F> {
    /// Creates a layer with a [`KeyedLimiter`] of its own, for the type that `key` returns.
    ///
    /// # Errors
    ///
    /// As for [`KeyedLimiter::new`].
    pub fn local<B>(policy: impl Into<Policy<K>>, key: F) -> Result<Self, InvalidSetting>
    where
        F: Fn(&Request<B>) -> Option<K>,
    {
        Ok(Self::new(Arc::new(KeyedLimiter::new(policy)?), key))
    }
}

/// The service of a [`RateLimitLayer`]. It is always ready: a request waits for a clone of the
/// inner service after its grant and its delay, so that it holds no permit of that service before.
pub struct RateLimit<S, L, F, E = (), U = ()> {
    inner: S,
    layer: RateLimitLayer<L, F, E, U>,
}

impl<S, L, F, E, U> Layer<S> for RateLimitLayer<L, F, E, U> {
    type Service = RateLimit<S, L, F, E, U>;

    fn layer(&self, inner: S) -> Self::Service {
        let layer = self.clone();
        RateLimit { inner, layer }
    }
}

impl<S, L, F, E, U, B, R> Service<Request<B>> for RateLimit<S, L, F, E, U>
where
    S: Service<Request<B>, Response = Response<R>, Future: Send> + Clone + Send + 'static,
    L: Admit,
    F: Fn(&Request<B>) -> Option<L::Key>,
    E: Refusal<R> + Send + Sync + 'static,
    U: Cost<B>,
    B: Send + 'static,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<R>, S::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let inner = self.inner.clone();
        let shared = Arc::clone(&self.layer.shared);
        let refusal = Arc::clone(&self.layer.refusal);
        let key = (self.layer.key)(&request);
        let units = self.layer.cost.of(&request);
        Box::pin(async move {
            let Some(key) = key else {
                let cause = "the rate limiter has found no key for this request";
                return Ok(refusal.map(respond(StatusCode::INTERNAL_SERVER_ERROR, cause)));
            };
            let Shared { limiter, policy } = &*shared;
            let quota = limiter.quota(&key);
            let quota = quota.as_ref();
            let allowance = match limiter.admit(&key, units).await {
                Ok(allowance) => allowance,
                Err(error) => {
                    // Fewer units than the cost were left, even if more are back by now.
                    let remaining = match error {
                        Error::Refused(Refused::Wait(_)) if units > 1 => {
                            limiter.remaining(&key).min(units - 1)
                        }
                        _ => 0,
                    };
                    return Ok(refusal.map(refuse(error, remaining, quota, policy)));
                }
            };
            request.extensions_mut().insert(allowance);
            let mut response = call_when_ready(inner, request).await?;
            let limit = quota.map_or_else(|| allowance.header(), |it| allowance.header_for(it));
            describe(response.headers_mut(), limit, quota, policy);
            Ok(response)
        })
    }
}

fn refuse(
    error: Error,
    remaining: u32,
    quota: Option<&Quota>,
    policy: &PolicyField,
) -> Response<String> {
    let mut response = match &error {
        Error::Refused(Refused::Wait(_) | Refused::Blocked | Refused::TooLarge { .. }) => {
            respond(StatusCode::TOO_MANY_REQUESTS, &error)
        }
        Error::Refused(Refused::InvalidQuota(_)) => {
            respond(StatusCode::INTERNAL_SERVER_ERROR, &error)
        }
        Error::KeyTooLong(_) => respond(StatusCode::BAD_REQUEST, &error),
        Error::Store(_) => respond(StatusCode::SERVICE_UNAVAILABLE, STORE_HAS_FAILED),
    };
    let headers = response.headers_mut();
    match &error {
        Error::Refused(refused) => {
            headers.extend(refused.retry_after().map(|wait| (RETRY_AFTER, wait.into())));
            describe(headers, refused.header_with(remaining), quota, policy);
        }
        Error::Store(_) => headers.extend([(RETRY_AFTER, 1.into())]),
        Error::KeyTooLong(_) => {}
    }
    response.extensions_mut().insert(error);
    response
}

/// Adds `RateLimit` and `RateLimit-Policy`, unless a layer further inside has a tighter limit.
fn describe(
    headers: &mut HeaderMap,
    limit: Option<String>,
    quota: Option<&Quota>,
    policy: &PolicyField,
) {
    let Some(limit) = limit else { return };
    if headers.contains_key(RATE_LIMIT) {
        let fields = headers.get_all(RATE_LIMIT).into_iter();
        let items = fields.flat_map(|field| field.to_str().unwrap_or_default().split(','));
        // A field in another format is `None`, which is least, and so it stays.
        let inner = items.map(room).min().flatten();
        let own = room(&limit);
        if inner <= own || quota.is_some_and(Quota::is_dry_run) {
            return;
        }
        // A client that the inner layer has refused must also wait for this one.
        let wait = headers
            .get(RETRY_AFTER)
            .and_then(|it| it.to_str().ok()?.parse().ok());
        if let (Some((0, Reverse(own))), Some(wait)) = (own, wait) {
            headers.insert(RETRY_AFTER, own.max(wait).into());
        }
        headers.remove(RATE_LIMIT_POLICY);
    }
    headers.insert(RATE_LIMIT, value(limit));
    if let Some(quota) = quota {
        headers.append(RATE_LIMIT_POLICY, policy.of(quota));
    }
}

fn value(text: String) -> HeaderValue {
    text.try_into().expect("the value is ASCII")
}

/// Returns the remaining units of an item of `RateLimit`, and the seconds until they grow.
fn room(item: &str) -> Option<(u64, Reverse<u64>)> {
    let number = |name| {
        item.split(';')
            .find_map(|it| it.trim().strip_prefix(name)?.parse().ok())
    };
    Some((number("r=")?, Reverse(number("t=").unwrap_or(u64::MAX))))
}

/// The conversion of a refusal into a response with the body `R`.
#[diagnostic::on_unimplemented(note = "for this type of body, call `RateLimitLayer::on_refusal`")]
pub trait Refusal<R> {
    fn map(&self, refusal: Response<String>) -> Response<R>;
}

impl<R: From<String>> Refusal<R> for () {
    fn map(&self, refusal: Response<String>) -> Response<R> {
        refusal.map(R::from)
    }
}

impl<R, E: Fn(Response<String>) -> Response<R>> Refusal<R> for E {
    fn map(&self, refusal: Response<String>) -> Response<R> {
        self(refusal)
    }
}

/// The units of a request with the body `B`.
pub trait Cost<B> {
    fn of(&self, request: &Request<B>) -> u32;
}

impl<B> Cost<B> for () {
    fn of(&self, _: &Request<B>) -> u32 {
        1
    }
}

impl<B, U: Fn(&Request<B>) -> u32> Cost<B> for U {
    fn of(&self, request: &Request<B>) -> u32 {
        self(request)
    }
}

/// A limiter that [`RateLimitLayer`] can ask: a [`KeyedLimiter`] with a [`Clock`], or a [`Distributed`].
pub trait Admit: Send + Sync + 'static {
    /// The key of a request.
    type Key: Send + Sync + 'static;

    /// Takes `units`, and waits for their delay.
    fn admit(
        &self,
        key: &Self::Key,
        units: u32,
    ) -> impl Future<Output = Result<Allowance, Error>> + Send;

    /// Returns the quota of a key, for the fields of the response. The default is `None`: the
    /// response has no `RateLimit-Policy`, and `t` is the time until all units are back.
    fn quota(&self, _key: &Self::Key) -> Option<Quota> {
        None
    }

    /// Returns the units that a key has left, for `r` in the refusal of a request that costs more.
    /// The default is 0, which [`Distributed`] keeps to save a second round trip.
    fn remaining(&self, _key: &Self::Key) -> u32 {
        0
    }
}

impl<K, C> Admit for KeyedLimiter<K, C>
where
    K: Key<Owned: Send + Sync> + Sync + ?Sized + 'static,
    C: Clock + 'static,
{
    type Key = K::Owned;

    async fn admit(&self, key: &K::Owned, units: u32) -> Result<Allowance, Error> {
        match self
            .quota(key)
            .map_or(0, |quota| quota.queueing_delay(units))
        {
            0 => Ok(self.apply(key.borrow(), Operation::Take(units))?),
            delay => {
                // Without the box, the future of each request would have room for this large one.
                let within = Duration::from_nanos(delay);
                Ok(Box::pin(self.acquire(key.borrow(), units, within)).await?)
            }
        }
    }

    fn quota(&self, key: &K::Owned) -> Option<Quota> {
        self.quota_of(key.borrow())
    }

    fn remaining(&self, key: &K::Owned) -> u32 {
        let decision = self.apply(key.borrow(), Operation::Peek(0));
        decision.map_or(0, |allowance| allowance.remaining)
    }
}

impl Admit for Distributed {
    type Key = String;

    async fn admit(&self, key: &String, units: u32) -> Result<Allowance, Error> {
        let quota = self.quota_of(key);
        let within = Duration::from_nanos(quota.map_or(0, |quota| quota.queueing_delay(units)));
        let request = (key.as_str(), || quota, units);
        let take = self.apply(key, Operation::Take(units));
        self.vacancies
            .wait(&*self.clock, request, within, take, |_| None)
            .await
    }

    fn quota(&self, key: &String) -> Option<Quota> {
        self.quota_of(key)
    }
}

impl<L, F, E, U> Clone for RateLimitLayer<L, F, E, U> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            key: Arc::clone(&self.key),
            refusal: Arc::clone(&self.refusal),
            cost: Arc::clone(&self.cost),
        }
    }
}

impl<S: Clone, L, F, E, U> Clone for RateLimit<S, L, F, E, U> {
    fn clone(&self) -> Self {
        self.layer.layer(self.inner.clone())
    }
}

impl<L: fmt::Debug, F, E, U> fmt::Debug for RateLimitLayer<L, F, E, U> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RateLimitLayer")
            .field(&self.shared.limiter)
            .finish()
    }
}

impl<S: fmt::Debug, L: fmt::Debug, F, E, U> fmt::Debug for RateLimit<S, L, F, E, U> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RateLimit")
            .field(&self.inner)
            .field(&self.layer)
            .finish()
    }
}
