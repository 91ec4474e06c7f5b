//! Shows how many cached entries are lost when a node joins or fails.
//!
//! `cargo run --release -p synod-hashring --example cache`

#![allow(clippy::print_stdout)] // an example shows its results

mod simulation;

use simulation::{Cache, Change};
use synod_hashring::{Diagram, Modulo, NodeId, PlacementError, Ring};

fn main() -> Result<(), PlacementError> {
    println!("Ten nodes cache 4,000 entries each, of 400,000 things, some of which are popular.\n");
    println!("                      keys that move     nodes that       requests that are hits");
    println!("                     planned      seen  lose entries   before  right after    later");

    let mut ring = Ring::new((1..=10).map(NodeId))?;
    let mut cache = Cache::new(&ring)?;
    ring.insert(NodeId(11).into())?;
    print("ring     n11 joins", &cache.change(&ring)?);
    ring.remove(NodeId(3))?;
    let death = cache.change(&ring)?;
    print("         n3 dies", &death);

    let mut modulo = Modulo::new((1..=10).map(NodeId))?;
    let mut cache = Cache::new(&modulo)?;
    modulo.insert(NodeId(11).into())?;
    print("modulo   n11 joins", &cache.change(&modulo)?);
    modulo.remove(NodeId(3))?;
    print("         n3 dies", &cache.change(&modulo)?);

    println!(
        "\nWhen n3 dies on the ring:\n{}",
        Diagram::of_plan(&death.plan)
    );
    Ok(())
}

fn print(what: &str, change: &Change) {
    let [planned, seen] = [change.plan.share(), change.moved].map(|share| 100.0 * share);
    let [before, after, later] = change.hits.map(|share| 100.0 * share);
    let losers = change.losers.len();
    println!(
        "{what:<18}  {planned:6.1} %  {seen:6.1} %  {losers:12}  {before:5.1} %  {after:9.1} %  {later:5.1} %"
    );
}
