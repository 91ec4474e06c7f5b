//! Classic bugs that the simulation must find. Only a build with the feature `planted` can switch
//! them on.

/// A way to break gossip.
#[cfg(feature = "planted")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Bug {
    /// A node admits a member of which it has only heard.
    TrustHearsay,
    /// A suspicion continues after the member has refuted it.
    SuspicionOutlivesIncarnation,
    /// A node does not contact the addresses of members that are down.
    ForgetLostAddresses,
    /// A node that was not scheduled takes the gap for the silence of the others.
    IgnoreStall,
}

synod_core::define_planted!(crate::machine::planted::Bug, in .bug);
