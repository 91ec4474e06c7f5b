//! The requests of operators.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use futures::future::{FutureExt as _, join_all};
use synod_time::timeout;

use super::locks::Locks;
use crate::backend::LockServer;
use crate::error::{Error, ServerError};
use crate::fence::Strength;
use crate::protocol::{LeaseInfo, LeaseState, Operation, Outcome, Owner, Request};
use crate::request::{Mode, check_text};

impl<S: Strength> Locks<S> {
    /// Returns the holders of a lock, and the first waiter of each client. With several servers, the leases that most of them
    /// know come first, and a token is that of one server.
    ///
    /// # Errors
    ///
    /// [`Error::Server`] unless a majority answers, or [`Error::Invalid`] for a bad name.
    pub async fn status(&self, name: &str) -> Result<Vec<LeaseInfo>, Error> {
        self.leases(name, 1).await
    }

    /// Returns the leases that at least `servers` have.
    async fn leases(&self, name: &str, servers: usize) -> Result<Vec<LeaseInfo>, Error> {
        let (mut leases, mut copies) = (Vec::new(), BTreeMap::new());
        for outcome in self
            .execute(name, Owner::default(), Operation::Inspect)
            .await?
        {
            if let Outcome::Leases(found) = outcome {
                leases.extend(found.into_iter().filter(|lease| {
                    *copies
                        .entry(lease.owner)
                        .and_modify(|count| *count += 1)
                        .or_insert(1)
                        == 1
                }));
            }
        }
        leases.retain(|lease| copies[&lease.owner] >= servers);
        leases.sort_by_key(|lease| core::cmp::Reverse(copies[&lease.owner]));
        Ok(leases)
    }

    /// Returns the [label](crate::Acquire::label) of the exclusive holder. It may be outdated when it arrives.
    ///
    /// # Errors
    ///
    /// Those of [`status`](Self::status).
    pub async fn leader(&self, name: &str) -> Result<Option<Arc<str>>, Error> {
        let leads = |lease: &LeaseInfo| {
            lease.mode == Mode::Exclusive && matches!(lease.state, LeaseState::Holding(_))
        };
        Ok(self
            .leases(name, self.session.shared.servers.len() / 2 + 1)
            .await?
            .into_iter()
            .find(leads)
            .map(|lease| lease.label))
    }

    /// Returns the first `limit` names after `after`, which is empty for the first page. They may include free locks.
    ///
    /// # Errors
    ///
    /// [`Error::Server`] unless a majority answers.
    pub async fn names(&self, after: &str, limit: usize) -> Result<Vec<Arc<str>>, Error> {
        let pages = self.ask_all(|server| {
            let after = Arc::<str>::from(after);
            async move { server.names(&after, limit).await }
        });
        let names = BTreeSet::from_iter(pages.await?.into_iter().flatten());
        Ok(names.into_iter().take(limit).collect())
    }

    /// Ends the lease of an owner from a [`status`](Self::status). Returns whether it had one. The owner and the status show
    /// the reason. The next holder may begin before the old one has learned of this, so only the fence separates them.
    ///
    /// # Errors
    ///
    /// Those of [`status`](Self::status). The call can be repeated.
    pub async fn break_lock(&self, name: &str, owner: Owner, reason: &str) -> Result<bool, Error> {
        check_text("reason", reason)?;
        Ok(self
            .execute(name, owner, Operation::Break(reason.into()))
            .await?
            .contains(&Outcome::Ended))
    }

    async fn execute(
        &self,
        name: &str,
        owner: Owner,
        operation: Operation,
    ) -> Result<Vec<Outcome>, Error> {
        check_text("name", name)?;
        let request = Request {
            name: name.into(),
            owner,
            operation,
        };
        self.ask_all(|server| {
            let request = request.clone();
            async move { server.execute(&request).await }
        })
        .await
    }

    /// Asks all servers from the driver, which owns their connections. Returns the answers of at least a majority.
    async fn ask_all<T, F>(&self, ask: impl Fn(Arc<dyn LockServer>) -> F) -> Result<Vec<T>, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ServerError>> + Send + 'static,
    {
        let shared = &self.session.shared;
        let requests = join_all(shared.servers.iter().map(|server| {
            let (clock, limit, request) = (
                Arc::clone(&shared.clock),
                shared.request_timeout,
                ask(Arc::clone(server)),
            );
            async move {
                timeout(&*clock, limit, request)
                    .await
                    .map_err(ServerError::timed_out)?
            }
        }));
        let (sender, results) = futures::channel::oneshot::channel();
        let job = requests.map(|results| drop(sender.send(results)));
        self.session
            .jobs
            .unbounded_send(job.boxed())
            .map_err(|_| Error::Stopped)?;
        let mut results = results.await.map_err(|_| Error::Stopped)?;
        if results.iter().flatten().count() > results.len() / 2 {
            results.retain(Result::is_ok);
        }
        Ok(results.into_iter().collect::<Result<_, _>>()?)
    }
}
