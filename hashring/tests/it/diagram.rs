//! The text and the SVG images of diagrams.

use std::fs;

use synod_hashring::{
    Diagram, Epoch, HashRange, KeyHash, Node, NodeId, Nodes, Placement, Plan, Rendezvous, Replicas,
    Ring, Route, Routes, Slots,
};
use synod_testkit::texts::assert_says;

/// Creates a ring with few points, so that their ranges are visible.
fn ring(nodes: u64) -> Ring {
    let nodes = (1..=nodes).map(|id| Node::new(NodeId(id)).with_weight(1 + id as u32 % 2));
    Ring::with_points(Nodes::new(nodes).unwrap(), 4).unwrap()
}

#[test]
fn the_text_of_a_layout_shows_real_and_fair_shares() {
    let ring = ring(3);
    let diagram = Diagram::of_layout(ring.nodes(), (&ring, 1));
    let diagram = diagram.with_names([(NodeId(2), "cache-b")]);
    let text = [
        "nodes: 3, copies: 1, the fullest has 1.20 times its fair share",
        "            share      fair",
        "n1        35.14 %   40.00 %  ██████████████████████████████████░░░░░",
        "cache-b   24.02 %   20.00 %  ████████████████████▓▓▓▓",
        "n3        40.84 %   40.00 %  ███████████████████████████████████████▓",
    ];
    assert_eq!(diagram.to_string(), text.join("\n"));
}

#[test]
fn the_text_of_a_plan_shows_sources_and_targets() {
    let text = [
        "14.46 % of the data is copied",
        "n1 → n4   13.47 %  ████████████████████████████████████████",
        "n3 → n4    0.99 %  ███",
    ];
    let plan = Plan::between((&ring(3), 1), (&ring(4), 1));
    assert_eq!(Diagram::of_plan(&plan).to_string(), text.join("\n"));
    let nothing = Plan::between((&ring(3), 1), (&ring(3), 1));
    assert_eq!(Diagram::of_plan(&nothing).to_string(), "nothing is copied");
}

/// The files also serve as examples.
#[test]
fn images_match_the_stored_files() {
    let few_points = ring(4);
    let [old, new] = [5, 6].map(|nodes| Ring::new((1..=nodes).map(NodeId)).unwrap());
    let plan = Plan::between((&old, 1), (&new, 1));
    for (name, diagram) in [
        (
            "shares",
            Diagram::of_layout(few_points.nodes(), (&few_points, 2)),
        ),
        ("moves", Diagram::of_plan(&plan)),
    ] {
        let file = format!("{}/tests/diagrams/{name}.svg", env!("CARGO_MANIFEST_DIR"));
        if std::env::var("SYNOD_REGENERATE").is_ok_and(|value| value == "1") {
            fs::write(&file, diagram.to_svg()).unwrap();
        }
        let expected = fs::read_to_string(&file).unwrap();
        assert!(
            diagram.to_svg() == expected,
            "{file} has changed (SYNOD_REGENERATE=1 writes it again)"
        );
    }
}

#[test]
fn the_circle_starts_at_the_top_and_is_clockwise() {
    let half = |first, last, node| Route {
        span: HashRange::new(KeyHash(first), KeyHash(last)).unwrap(),
        epoch: Epoch::default(),
        nodes: Replicas::new([NodeId(node)]).unwrap(),
    };
    let halves = [half(0, u64::MAX / 2, 1), half(1 << 63, u64::MAX, 2)];
    let nodes = Nodes::new([NodeId(1), NodeId(2)]).unwrap();
    let svg = Diagram::of_layout(&nodes, Routes::from(halves.to_vec())).to_svg();
    // An SVG circle starts on the right, and the offset moves the start of the dashes.
    let arcs = |offset| {
        let dashes = format!("stroke-dashoffset=\"{offset}\" stroke-dasharray=\"512 512\"");
        svg.lines()
            .filter(|line| line.contains("rotate(-90)") && line.contains(&dashes))
            .collect::<String>()
    };
    assert!(arcs(1024).contains("<title>n1<"));
    assert!(arcs(512).contains("<title>n2<"));
}

#[test]
fn names_are_escaped() {
    let placement = Rendezvous::new([NodeId(1), NodeId(2)]).unwrap();
    let slots = Slots::over(&placement, 2).unwrap();
    let diagram = Diagram::of_layout(placement.nodes(), &slots)
        .with_names([(NodeId(1), "</title><script>&\"\u{1b}[2J\u{ffff}")]);
    let name = "&lt;/title&gt;&lt;script&gt;&amp;\"\u{fffd}[2J\u{fffd}";
    let svg = diagram.to_svg();
    assert_eq!(svg.matches(name).count(), 2, "as a title and as a label");
    assert!(!svg.contains("<script") && !svg.contains('\u{1b}'));
    assert!(!diagram.to_string().contains('\u{1b}'));
}

#[test]
fn unexpected_nodes_and_empty_nodes_are_shown() {
    let ring = ring(3);
    let others = Nodes::new([NodeId(3), NodeId(9)]).unwrap();
    let text = [
        "nodes: 4, copies: 1, the fullest has 0.82 times its fair share",
        "       share      fair",
        "n1   35.14 %    0.00 %  ▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓",
        "n2   24.02 %    0.00 %  ▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓",
        "n3   40.84 %   50.00 %  █████████████████████████████████░░░░░░░",
        "n9    0.00 %   50.00 %  ░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░",
    ];
    let diagram = Diagram::of_layout(&others, (&ring, 1));
    assert_eq!(diagram.to_string(), text.join("\n"));
    let empty = Diagram::of_layout(&others, Routes::default());
    assert_says(&empty, "n9    0.00 %   50.00 %");
    assert!(!empty.to_svg().contains("NaN"));
}
