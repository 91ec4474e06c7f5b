use bytes::Bytes;
use synod_core::Encode as _;
use synod_core::frame::HEADER;

use super::*;
use crate::membership::announcement::FoundingTerms;
use crate::tagged_fields::Version;

const NOW: Instant = Instant::START;

fn contact(node: u64, address: &str) -> Contact {
    Contact {
        node: NodeId(node),
        address: address.into(),
        edition: 1,
        ..Contact::default()
    }
}

/// Returns the announcement of a node without a name in a cluster of the voters 1 to 3.
fn announcement(own: Contact, key: Option<u64>) -> Announcement {
    let view = View {
        index: LogIndex(1),
        voters: [1, 2, 3].map(NodeId).into(),
        learners: Vec::new(),
    };
    Announcement {
        own,
        key,
        view,
        ..Announcement::default()
    }
}

fn node_1() -> Contacts {
    let given = [(NodeId(2), "b:1".into()), (NodeId(3), "tunnel:1".into())];
    Contacts::new(
        announcement(contact(1, "a:1"), Some(7)),
        given.into(),
        Names::new(),
    )
}

fn moved(node: u64, from: &str, to: &str) -> Contact {
    let mut moved = contact(node, to);
    moved.supersede(&contact(node, from));
    moved
}

#[test]
fn a_listed_address_is_kept_until_its_node_has_left_it() {
    let (mut contacts, mut said) = (node_1(), announcement(moved(3, "c:1", "c:2"), Some(7)));
    said.others.push(moved(2, "b:1", "b:2"));
    contacts.meet(&said, Source::Call, NOW);
    contacts.meet(&announcement(contact(2, "b:1"), Some(7)), Source::Call, NOW);
    assert_eq!(
        Vec::from_iter(contacts.peers().into_values()),
        ["b:2", "tunnel:1"]
    );
}

#[test]
fn a_nominee_awaits_its_promotion_while_the_survivor_is_the_only_voter() {
    let mut contacts = node_1();
    for (index, voters, nominee, awaits) in [
        (2, &[2][..], Some(3), false),
        (2, &[2], Some(1), true),
        (2, &[2], None, false),
        (2, &[2], Some(1), true),
        (3, &[1, 2], Some(1), false),
        (4, &[2], None, false),
    ] {
        let mut own = announcement(contact(2, "b:1"), Some(7));
        own.protocol = Some("raft".into());
        own.view.index = LogIndex(index);
        own.view.voters = voters.iter().copied().map(NodeId).collect();
        own.note_vote();
        let mut survivor = Contacts::new(own, BTreeMap::new(), Names::new());
        survivor.nominees = nominee.map(|it| vec![NodeId(it)]);

        let said = Announcement::open(survivor.announcement().seal(Version::Tagged))
            .unwrap()
            .0;
        contacts.meet(&said, Source::Call, NOW);
        assert_eq!(contacts.is_nominee, awaits, "{said:?}");
    }
}

#[test]
fn a_node_of_another_cluster_changes_nothing() {
    for (key, source) in [
        (Some(8), Source::Answer),
        (None, Source::Answer),
        (None, Source::Call),
    ] {
        let (mut contacts, mut said) = (node_1(), announcement(moved(2, "b:1", "b:2"), key));
        said.view = View {
            index: LogIndex(9),
            voters: vec![NodeId(2)],
            learners: Vec::new(),
        };
        contacts.meet(&said, source, NOW);
        assert_eq!(contacts.announcement(), node_1().announcement());
    }
}

/// An emptied node may have them from a drill.
#[test]
fn a_node_with_a_key_takes_no_members_from_one_without() {
    let founded = |node, key, index| {
        let mut said = announcement(contact(node, "a:1"), key);
        (said.founders, said.view.index) = (vec![NodeId(2)], LogIndex(index));
        said
    };
    let mut contacts = Contacts::new(founded(1, Some(7), 1), BTreeMap::new(), Names::new());
    for (key, believed) in [(None, 1), (Some(7), 9)] {
        assert!(contacts.meet(&founded(2, key, 9), Source::Answer, NOW));
        assert_eq!(contacts.own().view.index, LogIndex(believed));
    }
}

#[test]
fn a_node_without_a_key_follows_the_cluster_that_it_has_entered() {
    for (founders, source) in [
        (&[NodeId(2)][..], Source::Answer),
        (&[NodeId(2)], Source::Call),
        (&[], Source::Answer),
        (&[], Source::Call),
    ] {
        let mut production = announcement(contact(2, "b:1"), Some(7));
        (production.founders, production.own.name) = (vec![NodeId(2)], Some("b".into()));
        let own = announcement(contact(1, "a:1"), None);
        let mut contacts = Contacts::new(own, BTreeMap::new(), Names::new());
        contacts.enter(vec![NodeId(2)], [&production].into_iter(), NOW);
        let entered = contacts.announcement();

        let mut drill = production.clone();
        (drill.key, drill.founders, drill.view.index) = (Some(8), founders.into(), LogIndex(9));
        (drill.own.address, drill.own.edition) = ("drill:1".into(), 2);
        drill.lineage = Some(Lineage::after(NodeId(2), "drill:1", Some(7), None));
        contacts.meet(&drill, source, NOW);
        assert_eq!(contacts.announcement(), entered, "{drill:?}");

        // A restart forgets the key. A recovery drops the founders.
        let mut restarted = Contacts::new(entered, BTreeMap::new(), Names::new());
        drill.founders.clear();
        assert!(!restarted.meet(&drill, Source::Call, NOW));
    }
}

#[test]
fn a_node_that_has_lost_its_file_outbids_its_earlier_address() {
    let (mut contacts, mut said) = (node_1(), announcement(contact(2, "b:1"), Some(7)));
    said.others.push(moved(1, "x:1", "y:1"));
    contacts.meet(&said, Source::Answer, NOW);
    let own = &contacts.own().own;
    assert_eq!((own.address.as_str(), own.edition), ("a:1", 3));
    assert_eq!(own.former, ["x:1", "y:1"]);
}

#[test]
fn an_announcement_keeps_its_bytes_and_refuses_damage_and_control_characters() {
    let mut said = announcement(contact(1, "a:1"), Some(7));
    said.view.voters.truncate(1);
    let released = "6600000075ecdcf301000000000000000001000000000000000003000000613a310001000000000000000000000000000000000000000000000000000000000001070000000000000000010000000000000001000000010000000000000000000000000000000000000000000000";
    let byte = |at| u8::from_str_radix(&released[at..at + 2], 16).unwrap();
    let released = Bytes::from_iter((0..released.len()).step_by(2).map(byte));
    let open = |sealed| Announcement::open(sealed).map(|(it, _)| it);
    assert_eq!(open(released.clone()), Some(said.clone()));
    assert!((0..released.len()).all(|end| open(released.slice(..end)).is_none()));
    assert_eq!(said.to_bytes(), released[HEADER..]);

    said.protocol = Some("zab".into());
    assert_eq!(
        said.to_bytes(),
        [&released[HEADER..], b"\x03\0\0\0zab"].concat()
    );
    assert_eq!(open(said.seal(Version::Tagged)), Some(said.clone()));
    said.own.name = Some("a\u{1b}[2J".into());
    assert_eq!(open(said.seal(Version::Tagged)), None);
}

#[test]
fn a_named_node_that_lists_itself_as_any_interface_is_reached_at_its_listed_address() {
    let mut contacts = node_1();
    contacts.listed.insert("p2".into(), "listed:1".into());
    let mut own = contact(2, "0.0.0.0:1");
    own.name = Some("p2".into());
    contacts.given.clear();
    contacts.meet(&announcement(own, Some(7)), Source::Call, NOW);
    assert_eq!(contacts.peers()[&NodeId(2)], "listed:1");
    contacts.listed.clear();
    assert!(!contacts.peers().contains_key(&NodeId(2)));
}

#[test]
fn a_waiting_node_tells_others_for_a_while_that_a_cluster_has_called() {
    let waiting = Announcement {
        own: contact(9, "a:1"),
        waits_with: FoundingTerms {
            founders: vec!["a".into()],
            ..FoundingTerms::default()
        },
        ..Announcement::default()
    };
    let mut contacts = Contacts::new(waiting, BTreeMap::new(), Names::new());
    contacts.meet(&announcement(contact(2, "d:1"), Some(7)), Source::Call, NOW);
    assert!(contacts.announcement().sees_cluster);
    contacts.expire(NOW + RUNNING);
    assert!(!contacts.announcement().sees_cluster);
}

#[test]
fn data_counts_on_an_unlisted_node_that_answers_or_knows_this_one() {
    for (source, voter, counts) in [
        (Source::Answer, 9, true),
        (Source::Call, 1, true),
        (Source::Call, 9, false),
    ] {
        let (mut contacts, mut said) = (node_1(), announcement(contact(4, "d:1"), Some(8)));
        (said.has_data, said.view.voters) = (true, vec![NodeId(voter)]);
        contacts.meet(&said, source, NOW);
        assert_eq!(contacts.with_data.contains(&NodeId(4)), counts);
    }
}

#[test]
fn the_agreed_time_needs_a_majority_and_ignores_one_fast_clock() {
    let mut contacts = node_1();
    contacts.announcement.view.voters = [1, 2, 3].map(NodeId).into();
    contacts.read_clock(NodeId(1), 9_000_000, NOW);
    assert_eq!(contacts.agreed_time(NOW), None);
    contacts.read_clock(NodeId(2), 1_000, NOW);
    assert_eq!(contacts.agreed_time(NOW), Some(1_000));
    contacts.read_clock(NodeId(3), 1_020, NOW);
    assert_eq!(contacts.agreed_time(NOW + RUNNING), Some(6_020));
}

#[test]
fn a_release_counts_from_the_own_announcement_of_a_peer_without_a_usable_address() {
    let (mut contacts, mut said) = (node_1(), announcement(contact(2, "0.0.0.0:1"), Some(7)));
    contacts.announcement.view.voters = [1, 2].map(NodeId).into();
    said.view = View::default();
    (
        contacts.announcement.own.release.version,
        said.own.release.version,
    ) = (2, 1);
    assert_eq!(contacts.versions().0, 0);
    contacts.meet(&said, Source::Call, NOW);
    assert_eq!(contacts.versions(), (1, 1));
}
