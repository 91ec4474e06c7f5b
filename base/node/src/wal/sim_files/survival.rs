//! The random choice of the data that survive a fault.

use synod_core::machine::Rng;

/// The part of unsynced data that survives a loss of power or a failed sync. The extremes are as
/// likely as the mixtures, because each finds other bugs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Survival {
    Nothing,
    Everything,
    Some,
    /// Some, and sectors that were being written are cut or have garbage.
    Torn,
}

impl Survival {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let all = [Self::Nothing, Self::Everything, Self::Some, Self::Torn];
        rng.pick(&all).copied().unwrap_or(Self::Nothing)
    }

    pub(super) fn keeps(self, rng: &mut Rng) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Some | Self::Torn => rng.chance(500_000),
        }
    }
}
