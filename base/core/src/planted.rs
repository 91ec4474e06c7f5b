//! The switch for the bugs that tests plant in the machines of this family.

/// Defines the macro `planted!` in the calling module. It is not a stable interface.
///
/// `planted!` returns whether a bug is planted. Unless the calling crate has its feature `planted`,
/// it is `false` at compile time and does not name the bug.
///
/// | definition | call | meaning |
/// |---|---|---|
/// | `Bug, in .config.bug` | `planted!(node, X)` | `node.config.bug == Some(Bug::X)` |
/// | then `; K = Other, in .more` | `planted!(node, K::X)` | `node.more == Some(Other::X)` |
/// | `Bug, in static BUG` | `planted!(X)` | `BUG.get() == Some(Bug::X)` |
///
/// Paths are resolved where `planted!` is called, so they begin with `crate`.
#[doc(hidden)]
#[macro_export]
macro_rules! define_planted {
    (@is $slot:expr, $bug:expr $(, $holder:expr)?) => {{
        // The caller may have no other use for the holder.
        $(let _ = $holder;)?
        #[cfg(feature = "planted")]
        let is_planted = $slot == Some($bug);
        #[cfg(not(feature = "planted"))]
        let is_planted = false;
        is_planted
    }};
    ($bugs:ty, in $(.$field:ident)+ $(; $kind:ident = $others:ty, in $(.$other:ident)+)*) => {
        macro_rules! planted {
            $(($holder:expr, $kind::$bug:ident) => {
                $crate::define_planted!(@is $holder$(.$other)+, <$others>::$bug, $holder)
            };)*
            ($holder:expr, $bug:ident) => {
                $crate::define_planted!(@is $holder$(.$field)+, <$bugs>::$bug, $holder)
            };
        }
        pub(crate) use planted;
    };
    ($bugs:ty, in static $cell:path) => {
        macro_rules! planted {
            ($bug:ident) => { $crate::define_planted!(@is $cell.get(), <$bugs>::$bug) };
        }
        pub(crate) use planted;
    };
}
