//! Tests the programs of the READMEs that combine several adapters. The published crates cannot
//! test them: the first file belongs to no package, and the second needs `synod-redis`, which
//! depends on `synod-limit`.

#[cfg(doctest)]
#[doc = include_str!("../../../../adapters/README.md")]
struct Adapters;

#[cfg(doctest)]
#[doc = include_str!("../../../../adapters/limit/README.md")]
struct Limit;
