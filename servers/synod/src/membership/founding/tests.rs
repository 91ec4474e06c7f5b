//! A simulation of the founding in which any volume is emptied at any time, and answers take any time.

use synod_core::machine::Rng;

use super::*;
use crate::membership::Contact;
use crate::membership::announcement::FoundingTerms;

#[derive(Clone, Copy, PartialEq)]
enum Bug {
    OneSurvey,
    ListsAreNotCompared,
    IdSurvivesTheVolume,
}

struct Node {
    announcement: Announcement,
    listed: Names,
    founding: Founding,
    /// The addresses that the present survey has not asked, and the answers so far.
    unasked: Vec<String>,
    answers: BTreeMap<String, Announcement>,
}

struct World {
    nodes: Vec<Node>,
    bug: Option<Bug>,
    last_id: u64,
    /// The founders of the cluster that has acknowledged writes since all volumes were last empty.
    served: Option<Vec<NodeId>>,
    foundings: u32,
}

impl World {
    fn new(lists: &[usize], bug: Option<Bug>) -> Self {
        let nodes = Vec::new();
        let mut world = Self {
            nodes,
            bug,
            last_id: 0,
            served: None,
            foundings: 0,
        };
        for (k, length) in lists.iter().enumerate() {
            let node = world.empty_node(k, *length);
            world.nodes.push(node);
        }
        world
    }

    fn empty_node(&mut self, k: usize, listed: usize) -> Node {
        self.last_id += 1;
        let is_reused = self.bug == Some(Bug::IdSurvivesTheVolume);
        let node = NodeId(if is_reused { k as u64 } else { self.last_id });
        let listed = Names::from_iter((0..listed).map(|k| (format!("p{k}"), k.to_string())));
        let own = Contact {
            node,
            name: Some(format!("p{k}")),
            ..Contact::default()
        };
        let waits_with = FoundingTerms {
            founders: listed.keys().cloned().collect(),
            ..FoundingTerms::default()
        };
        Node {
            announcement: Announcement {
                own,
                waits_with,
                may_found: true,
                ..Announcement::default()
            },
            unasked: listed.values().cloned().collect(),
            listed,
            founding: Founding::default(),
            answers: BTreeMap::new(),
        }
    }

    fn empty(&mut self, k: usize) {
        self.nodes[k] = self.empty_node(k, self.nodes[k].listed.len());
        if self.nodes.iter().all(|node| node.announcement.is_waiting()) {
            self.served = None;
        }
    }

    /// Lets a waiting node receive one answer, or end its survey.
    fn step(&mut self, k: usize, rng: &mut Rng) {
        if !self.nodes[k].announcement.is_waiting() {
            return;
        }
        let unasked = &mut self.nodes[k].unasked;
        if !unasked.is_empty() {
            let address = unasked.swap_remove(rng.below(unasked.len() as u64) as usize);
            let mut answer = self.nodes[address.parse::<usize>().unwrap()]
                .announcement
                .clone();
            if self.bug == Some(Bug::ListsAreNotCompared) && answer.is_waiting() {
                answer
                    .waits_with
                    .clone_from(&self.nodes[k].announcement.waits_with);
            }
            if rng.below(20) > 0 {
                self.nodes[k].answers.insert(address, answer);
            }
            return;
        }
        let node = &mut self.nodes[k];
        let answers = std::mem::take(&mut node.answers);
        node.unasked = node.listed.values().cloned().collect();
        let mut arrival = node
            .founding
            .decide(&node.announcement, &node.listed, &answers);
        if self.bug == Some(Bug::OneSurvey) && arrival == Arrival::Confirm {
            arrival = node
                .founding
                .decide(&node.announcement, &node.listed, &answers);
        }
        if let Arrival::Found(founders) = arrival {
            node.announcement.founders = founders;
            node.announcement.waits_with = FoundingTerms::default();
        }
    }

    /// Lets each set of founders serve that has a majority. Fails if one serves in the place of another.
    fn serve(&mut self) -> Result<(), &'static str> {
        for node in self
            .nodes
            .iter()
            .filter(|node| !node.announcement.is_waiting())
        {
            let founders = &node.announcement.founders;
            let voters = self
                .nodes
                .iter()
                .filter(|other| other.announcement.founders == *founders);
            if 2 * voters.count() <= founders.len() {
                continue;
            }
            self.foundings += u32::from(self.served.is_none());
            if self.served.get_or_insert_with(|| founders.clone()) != founders {
                return Err("a second cluster serves");
            }
        }
        Ok(())
    }
}

/// Returns the number of clusters that have served.
fn simulate(seed: u64, bug: Option<Bug>) -> Result<u32, &'static str> {
    let mut rng = Rng::new(seed);
    let lists: [&[usize]; 4] = [&[3; 3], &[3; 3], &[5; 5], &[3, 3, 5, 5, 5]];
    let mut world = World::new(lists[seed as usize % 4], bug);
    let mut voted = Vec::new();
    // Long turns let one node finish its surveys while another is in the middle of one.
    for _ in 0..60 {
        let k = rng.below(world.nodes.len() as u64) as usize;
        if rng.below(4) == 0 {
            let announcement = &world.nodes[k].announcement;
            voted.extend((!announcement.is_waiting()).then_some(announcement.own.node));
            world.empty(k);
        }
        for _ in 0..rng.below(14) {
            world.step(k, &mut rng);
            world.serve()?;
        }
        let announcement = &world.nodes[k].announcement;
        if !announcement.is_waiting() && voted.contains(&announcement.own.node) {
            return Err("a node votes as its former self");
        }
    }
    Ok(world.foundings)
}

#[test]
fn no_cluster_serves_beside_one_whose_volumes_are_not_all_empty() {
    let foundings = (0..400)
        .map(|seed| simulate(seed, None).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    assert!(foundings.sum::<u32>() > 400);
}

#[test]
fn the_simulation_finds_planted_bugs() {
    for (bug, found) in [
        (Bug::OneSurvey, "a second cluster serves"),
        (Bug::ListsAreNotCompared, "a second cluster serves"),
        (Bug::IdSurvivesTheVolume, "a node votes as its former self"),
    ] {
        assert!(
            (0..20_000).any(|seed| simulate(seed, Some(bug)) == Err(found)),
            "{found}"
        );
    }
}

#[test]
fn no_node_founds_while_a_listed_one_has_just_started() {
    let [a, b] = <[Node; 2]>::try_from(World::new(&[2, 2], None).nodes)
        .ok()
        .unwrap();
    let young = Announcement {
        may_found: false,
        ..b.announcement
    };
    let (mut founding, answers) = (a.founding, [("1".into(), young)].into());
    for _ in 0..2 {
        assert_eq!(
            founding.decide(&a.announcement, &a.listed, &answers),
            Arrival::Listen
        );
    }
}

#[test]
fn a_node_joins_neither_of_two_clusters_even_if_one_falls_silent() {
    let mut nodes = World::new(&[3; 3], None).nodes;
    let mut own = nodes.remove(0);
    // Each answer has the key of a cluster that has added the node, and the id of a voter.
    let mut joins = |voters: &[(u64, u64)]| {
        let mut answers = BTreeMap::new();
        for (k, (key, id)) in voters.iter().enumerate() {
            let mut announcement = nodes[k].announcement.clone();
            announcement.waits_with = FoundingTerms::default();
            announcement.key = Some(*key);
            announcement.own.node = NodeId(*id);
            announcement.view.voters.push(NodeId(*id));
            announcement.view.learners.push(own.announcement.own.node);
            answers.insert(k.to_string(), announcement);
        }
        let arrival = own
            .founding
            .decide(&own.announcement, &own.listed, &answers);
        matches!(arrival, Arrival::Join(_))
    };
    assert!(!joins(&[(7, 2), (8, 3)]));
    assert!(!joins(&[(7, 2)]));
    assert!(!joins(&[(7, 2), (7, 2)]));
    assert!(joins(&[(7, 2), (7, 3)]));
}

#[test]
fn a_node_prefers_the_listed_cluster_to_one_that_has_only_called() {
    // An answer has an address, of which 1 and 2 are listed, a key, and the id of a voter, which is
    // also its name. All have added the node, except that 8 lags, and 9 has been removed.
    type Survey = (&'static [(u8, u64, u64)], Option<u64>);
    let rows: [&[Survey]; 6] = [
        &[(&[(1, 7, 2), (2, 8, 2)], None)],
        &[(&[(1, 7, 2), (5, 8, 2)], Some(7))],
        &[(&[(5, 8, 4)], Some(8)), (&[(1, 7, 2), (5, 8, 4)], Some(7))],
        &[(&[(1, 7, 9), (5, 8, 2)], Some(8))],
        &[(&[(1, 7, 8), (5, 7, 3)], Some(7))],
        // A recovery from an unlisted survivor, with a stand-in at a new address.
        &[(&[(1, 7, 8)], None), (&[(5, 6, 4), (6, 6, 8)], Some(6))],
    ];
    for row in rows {
        let mut own = World::new(&[3], None).nodes.remove(0);
        for (survey, joined) in row {
            let answer = |(at, key, id): &(u8, u64, u64)| {
                let mut answer = Announcement::default();
                (answer.key, answer.founders) = (Some(*key), vec![NodeId(*key)]);
                (answer.own.node, answer.own.name) = (NodeId(*id), Some(id.to_string()));
                if *id != 9 {
                    answer.view.voters.push(NodeId(*id));
                }
                if *id < 8 {
                    answer.view.learners.push(own.announcement.own.node);
                }
                (at.to_string(), answer)
            };
            let mut answers = BTreeMap::from_iter(survey.iter().map(answer));
            own.founding.keep_listed_clusters(&own.listed, &mut answers);
            let founder = match (own.founding).decide(&own.announcement, &own.listed, &answers) {
                Arrival::Join(founders) => Some(founders[0].0),
                _ => None,
            };
            assert_eq!(founder, *joined, "{survey:?} of {row:?}");
        }
    }
}
