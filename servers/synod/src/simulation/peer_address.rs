//! An entry in the address book of a simulated transport.

use synod_core::Instant;

pub(super) struct Dialler {
    pub(super) address: String,
    pub(super) failures: u32,
    pub(super) next_attempt: Instant,
    /// Whether the name has been looked up, so that its last address is known.
    pub(super) is_resolved: bool,
    /// Whether a link has ended, and no attempt has failed since.
    is_lost: bool,
}

impl Dialler {
    pub(super) const fn new(address: String, now: Instant) -> Self {
        Self {
            address,
            failures: 0,
            next_attempt: now,
            is_resolved: false,
            is_lost: false,
        }
    }

    pub(super) const fn on_link_ended(&mut self) {
        self.failures = 0;
        self.is_lost = true;
    }

    /// Returns whether a link has ended, once for each link.
    pub(super) fn take_lost(&mut self) -> bool {
        std::mem::take(&mut self.is_lost)
    }
}
