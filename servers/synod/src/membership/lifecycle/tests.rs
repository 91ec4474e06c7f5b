use super::*;
use crate::membership::announcement::codec::tests::with_field;
use crate::membership::identity::tests::setup;
use crate::tagged_fields::Tag;

/// Returns an empty founder, of the two with these names.
fn founder(name: &str, seed: u64) -> Lifecycle {
    let names = ["a", "b"].map(String::from);
    let setup = Setup {
        name: name.into(),
        peers: names.clone().map(|it| (it.clone(), it + ":1")).into(),
        founders: names.into(),
        ..setup(1, false)
    };
    Lifecycle::new(setup, Volume::default(), seed, Instant::START).unwrap()
}

/// Runs two founders for a minute, in which `b` adds a field to its announcements from a time on.
/// Returns `a`, whether it has started its log, and its reports.
fn run(tag: Tag, from: Duration) -> (Lifecycle, bool, String) {
    let mut nodes = [founder("a", 1), founder("b", 2)];
    let (mut has_started, mut reports) = (false, String::new());
    for age in (0..600).map(|tick| tick * TICK) {
        let now = Instant::START + age;
        let sent = |sender, said: Announcement| match sender {
            1 if age >= from => with_field(&said, tag),
            _ => said,
        };
        for (own, peer) in [(0, 1), (1, 0)] {
            nodes[own].handle(Input::Tick(BTreeMap::new()), now);
            while let Some(output) = nodes[own].poll() {
                match output {
                    Output::Ask {
                        address,
                        announcement,
                        ..
                    } => {
                        let answer = nodes[peer].answer(&sent(own, *announcement), now);
                        let reply = Reply::Announcement(Box::new(sent(peer, answer)));
                        nodes[own].handle(Input::Reply(address, reply), now);
                    }
                    Output::Store(_) => nodes[own].handle(Input::Stored(Ok(())), now),
                    Output::Start(_) if own == 0 => has_started = true,
                    Output::Report(report) if own == 0 => reports += &format!("{report:?}"),
                    _ => {}
                }
            }
        }
    }
    let [a, _] = nodes;
    (a, has_started, reports)
}

#[test]
fn an_empty_node_skips_an_unknown_field_and_waits_at_a_required_one() {
    let (_, has_started, reports) = run(Tag::optional(900), Duration::ZERO);
    assert!(has_started, "{reports}");

    let (_, has_started, reports) = run(Tag::required(900), Duration::ZERO);
    assert!(!has_started);
    let why =
        "cannot follow b:1: it runs a later release of synod, and requires the unknown field 900";
    assert!(reports.contains(why), "{reports}");
}

#[test]
fn a_running_node_goes_on_and_learns_nothing_from_a_peer_with_an_unknown_required_field() {
    for (tag, is_heard) in [(Tag::optional(900), true), (Tag::required(900), false)] {
        let (a, has_started, reports) = run(tag, Duration::from_secs(10));
        assert!(has_started && a.phase == Phase::Running, "{reports}");
        let roster = a.contacts.roster();
        let b = roster.iter().find(|it| it.node != a.id());
        assert_eq!(b.is_some_and(|it| it.is_running), is_heard, "{roster:?}");
        assert_eq!(
            reports.contains("ignores what b:1 announces"),
            !is_heard,
            "{reports}"
        );
    }
}
