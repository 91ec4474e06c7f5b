//! Names under which items were released earlier. Programs written against them keep compiling.

mod methods;

pub use crate::client::{
    ClientAnswer, ClientCall, ClientConfigError, ClientError, ClientFull, ClientOutput,
    ClientRequest, ClientResponse, RequestId,
};
pub use crate::io::{Delivery, StorageError, TransportError};
pub use crate::machine::{
    Batch, Envelope, Ghost, Input, Link, LinkId, LoadId, Outbox, Output, Rng,
    StorageId as Generation, Ticket, TicketRange, Wake, WriteId, mix,
};
pub use crate::replicated_log::{
    Committed, Entries, Entry, EntryKind, FailStop, LimitError, LogCommand,
    LogDisposition as OldLog, LogEvent, LogLimits, LogLoad, LogLoaded, LogPosition as Place,
    LogRecord, MemoryLog as LogImage, MemoryLogError as ImageError, PeerStatus, Restored,
    RoleChange, Run, SnapshotId, SnapshotMeta, SnapshotSource as Lane, Stamp,
};
pub use crate::replication::{
    AbandonedForward as Lost, ApplyPipeline as Desk, ApplyPipelineSettings as DeskSettings,
    ApplyQueue as Handout, ConfigHistory as Configurations, DiskWatch, Forward,
    ForwardOutcome as Outcome, ForwardQueue as Forwards, ForwardRefusal as Denial, LeaderLog,
    LogOutbox, NextEntries as Want, PeerStorages as Lives, PendingProposals as Claims,
    PendingRead as LeaderRead, ProposalOutcome as Settled, ReadIndexQueue as LeaderReads,
    ReadOrigin as Reader, RestoreError, Round, StorageCheck as Meeting,
};
pub use crate::session::{Admission, ClientId, SessionCommand, SessionResponse, SessionTable};
#[cfg(feature = "planted")]
pub use crate::state_machine::Planted;
pub use crate::state_machine::StateMachineError as MachineError;
