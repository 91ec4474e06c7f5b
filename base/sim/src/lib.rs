#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - Implement [`SystemUnderTest`], and for a replicated log also [`LogUnderTest`].
//! - A [`Simulation`] runs it with an [`Application`] or a [`Scenario`], and a [`Campaign`] runs
//!   many seeds.
//! - [`linear`] checks a [`history`] of clients, also one from a real cluster.
#![cfg_attr(docsrs, feature(doc_cfg))]

extern crate alloc;

mod agenda;
mod application;
mod campaign;
pub mod check;
mod clients;
mod device;
mod disk;
mod erased;
pub mod history;
mod kv;
pub mod linear;
mod log;
mod payload;
mod plan;
mod report;
mod run;
mod schedule;
mod sessions;
mod shard;
mod shrink;
mod simulation;
pub mod slow_links;
mod subject;
pub mod topology;
pub mod trace;
mod world;

pub use application::{Application, Request};
pub use campaign::{Campaign, Summary};
pub use clients::{ClientScenario, Clients, Service, Settled, Turn};
pub use device::{Device, Reopened, at_once};
pub use disk::{Disk, Journal, Keyed, Latest};
pub use kv::{Kv, KvStore};
pub use log::LogScenario;
pub use plan::{
    Budget, DiskPlan, DurationRange, Fault, FaultPlan, MachinePlan, NetworkPlan, Plan, Workload,
};
pub use report::{CoverageCounters, Failure, Report};
pub use schedule::{Incident, Kind, NoIncident, Schedule};
#[allow(deprecated, reason = "programs may still use the earlier name")]
pub use shard::in_turn;
pub use shard::test_shard;
pub use shrink::{ShrinkBudget, Shrunk};
pub use simulation::Simulation;
pub use subject::{
    Bounds, Command, Event, Framed, Load, LogUnderTest, Message, Record, Reply, RestoredState,
    Start, SystemUnderTest, Wire,
};
pub use world::{Scenario, ScenarioFactory, SimContext};

#[doc(hidden)]
pub use erased::{AnyDetail, AnyLog, AnySubject};
#[doc(hidden)]
pub use payload::{AnyMessage, Payload};
#[doc(hidden)]
pub use run::{Outcome, Run};

// The earlier names of renamed types.
#[doc(hidden)]
pub use {
    ClientScenario as ClientScene, CoverageCounters as Marks, DurationRange as Span,
    LogScenario as LogScene, LogUnderTest as LogSubject, RestoredState as Found, Scenario as Scene,
    ScenarioFactory as Scenery, ShrinkBudget as Effort, SimContext as Stage,
    SystemUnderTest as Subject,
};
