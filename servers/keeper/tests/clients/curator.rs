//! Curator's recipes, and its lock and leader latch while servers fail.

use std::collections::BTreeMap;

use synod_testkit::process::Signal;
use synod_testkit::texts::assert_says;

use crate::dialogue::Dialogue;
use crate::process::Ensemble;
use crate::{JARS, find_file, find_zookeeper, java};

const SERVERS: [usize; 3] = [0, 1, 2];

/// The contender that knows all servers. Each other one knows only the server with its number.
const ROAMING: usize = 3;

pub(crate) fn find() -> Result<(), String> {
    find_zookeeper()?;
    find_file(
        &format!("{JARS}/curator-recipes.jar"),
        "libcurator-recipes-java",
    )
}

pub(crate) fn run(source: &str, arguments: impl IntoIterator<Item = String>) -> Dialogue {
    let mut command =
        java("zookeeper curator-client curator-framework curator-recipes guava slf4j-nop");
    command.arg(format!(
        "{}/tests/clients/{source}",
        env!("CARGO_MANIFEST_DIR")
    ));
    command.args(arguments);
    Dialogue::start(command)
}

pub(crate) fn the_recipes_work() {
    let lines = "extendedTypesEnabled=true\nznode.container.checkIntervalMs=200";
    let ensemble = Ensemble::start(3, lines);
    let addresses = ensemble.addresses.iter().map(ToString::to_string);
    let mut recipes = run("Recipes.java", addresses);
    // The first wait includes the compilation of the program.
    recipes.expect(&["no addition under the mutex is lost"]);
    recipes.expect(&["the shared count spreads"]);
    recipes.expect(&["all recipes work"]);
}

pub(crate) fn lock_and_latch_never_have_two_holders_on_zab() {
    fail_leaders("zab");
}

pub(crate) fn lock_and_latch_never_have_two_holders_on_raft() {
    fail_leaders("raft");
}

/// Kills, stops and terminates the leader. At each fault one contender holds both the lock and the
/// latch, and the others wait for them. It is a client of the leader, of a follower, or of any
/// server.
fn fail_leaders(protocol: &str) {
    let mut ensemble = Ensemble::start(3, &format!("synod.protocol={protocol}"));
    let pinned = ensemble.addresses.iter().map(ToString::to_string);
    let mut contenders = run("Contenders.java", pinned.chain([ensemble.connect_string()]));
    for signal in [Signal::KILL, Signal::STOP, Signal::TERM] {
        for place in ["leader", "follower", "any"] {
            let leader = ensemble.leader_among(&SERVERS);
            let others = [(leader + 1) % 3, (leader + 2) % 3];
            let holder = match place {
                "leader" => leader,
                "follower" => others[0],
                _ => ROAMING,
            };
            let kept = [
                format!("keeps lock {holder}"),
                format!("keeps latch {holder}"),
            ];
            contenders.call(&format!("keep {holder}"), &[&kept[0], &kept[1]]);

            ensemble.signal(leader, signal);
            if signal != Signal::STOP {
                let status = ensemble.wait(leader);
                assert_eq!(status.success(), signal == Signal::TERM, "{status}");
            }
            ensemble.leader_among(&others);
            if holder == leader {
                // The holder cannot release anything, so its session must expire.
                expect_turns(&mut contenders, others[1]);
            }
            match signal {
                Signal::STOP => ensemble.signal(leader, Signal::CONT),
                _ => ensemble.spawn(leader),
            }
            ensemble.wait_until_serving(leader);
            contenders.call("keep -1", &["keeping -1"]);
            expect_turns(&mut contenders, leader);
        }
    }
    let grants = check(&contenders.transcript).unwrap();
    println!("{protocol}: {grants} grants during 9 faults, never two holders");
}

fn expect_turns(contenders: &mut Dialogue, contender: usize) {
    let lock = format!("holds lock {contender}");
    let latch = format!("holds latch {contender}");
    contenders.expect(&[&lock, &latch]);
}

/// Two standalone servers are an ensemble with a split brain.
pub(crate) fn two_holders_on_a_split_ensemble_are_caught() {
    let halves = [Ensemble::start(1, ""), Ensemble::start(1, "")];
    let mut contenders = run(
        "Contenders.java",
        halves.iter().map(Ensemble::connect_string),
    );
    contenders.call("keep 0", &["keeps lock 0", "keeps latch 0"]);
    expect_turns(&mut contenders, 1);
    for recipe in ["lock", "latch"] {
        let lines = contenders
            .transcript
            .iter()
            .filter(|line| line.contains(recipe));
        let error = check(&Vec::from_iter(lines.cloned())).unwrap_err();
        assert_says(error, &format!("both hold the {recipe}"));
    }
}

/// Returns the number of grants, or the first one that overlaps another.
fn check(transcript: &[String]) -> Result<usize, String> {
    let mut holders = BTreeMap::new();
    let mut grants = 0;
    for (index, line) in transcript.iter().enumerate() {
        match Vec::from_iter(line.split(' '))[..] {
            ["holds", recipe, contender] => {
                grants += 1;
                if let Some(other) = holders.insert(recipe, contender) {
                    let history = transcript[index.saturating_sub(20)..=index].join("\n");
                    return Err(format!(
                        "{other} and {contender} both hold the {recipe}:\n{history}"
                    ));
                }
            }
            ["frees", recipe, contender] => assert_eq!(holders.remove(recipe), Some(contender)),
            _ => {}
        }
    }
    Ok(grants)
}
