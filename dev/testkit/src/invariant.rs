//! The check of one invariant, in observers of the simulator and in judges of the explorer.

pub use synod_sim::check::InvariantViolation as Violation;

/// The rule that a panic of a machine violates. The simulator uses the same words.
pub const NO_PANIC: &str = "nothing panics";

/// Returns a violation of `rule` unless `holds`.
pub fn ensure(
    holds: bool,
    rule: &'static str,
    evidence: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds {
        Ok(())
    } else {
        Err(Violation::new(rule, evidence()))
    }
}
