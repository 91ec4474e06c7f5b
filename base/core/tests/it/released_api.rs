//! A program written against the first release of this crate: it imports every name that the crate
//! root exported then, and uses each as programs do. It must go on compiling and give the same answers.
#![allow(deprecated, reason = "released names are the subject")]
#![allow(clippy::unwrap_used, reason = "a panic is how they fail")]

mod clients;
mod environment;
mod log;
mod parts;
mod toy_log;
