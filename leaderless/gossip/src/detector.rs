//! Failure detectors for one peer that sends heartbeats.
//!
//! A detector is a plain value. The caller reports each heartbeat, and asks whether the peer is
//! suspected or sets a timer for the deadline. Membership does not use these detectors: SWIM
//! probes its members instead of waiting for heartbeats.
//!
//! | detector | suspects the peer |
//! |---|---|
//! | [`HeartbeatDetector`] | after a fixed time-out |
//! | [`PhiDetector`] | after a time-out that follows the jitter of the recent heartbeats |

mod heartbeat;
mod normal;
mod phi;

pub use heartbeat::HeartbeatDetector;
pub use phi::{PhiDetector, PhiError};
