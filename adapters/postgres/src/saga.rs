//! The store and the barrier for the sagas of [`synod_commit::saga`], which has the manual.
//!
//! | type | database | use |
//! |---|---|---|
//! | [`SagaTable`] | the orchestrator's | the table and its view, and a start in your own transaction |
//! | [`PostgresSagas`] | the orchestrator's | the store for [`open`](synod_commit::saga::open) |
//! | [`Barrier`] | each participant's | the schema, and the check for repeated, empty and late calls in your own transaction |
//!
//! [Sagas on PostgreSQL][sagas] uses all three, and describes the view for operators. The role
//! needs `SELECT`, `INSERT`, `UPDATE` and `DELETE` on the tables.
//!
//! [sagas]: https://docs.rs/synod/latest/synod/manual/using/sagas/index.html
//!
//! The store's writes and each transaction that enters a barrier commit synchronously, whatever the session's setting is. The
//! server must have `fsync` on, and a failover must promote a synchronous standby. One connection commits one write at a time,
//! so give the store a pool for a higher throughput, such as `Connector::pool`.

mod barrier;
mod sql;
mod store;
mod table;

pub use barrier::{Barrier, BarrierError};
pub use store::PostgresSagas;
pub use synod_commit::saga::barrier::Entry;
pub use table::{SagaTable, StartError};
