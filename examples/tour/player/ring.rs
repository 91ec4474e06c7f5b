//! The words of a hash ring with one point for each node. Positions are shown as 0 to 99.

use synod_hashring::{KeyHash, NodeId, Nodes, Placement as _, Ring};
use synod_testkit::transcript::{Names, Row, Scene, bug_named};

#[derive(Default)]
struct Circle {
    keys: Vec<String>,
    rows: Vec<Row>,
}

pub(crate) fn open(words: &[&str], bug: Option<&str>) -> Result<Box<dyn Scene>, String> {
    bug_named(&[(); 0], bug)?;
    let mut circle = Circle::default();
    circle.act(&format!("add {}", words.join(" ")))?;
    Ok(Box::new(circle))
}

impl Scene for Circle {
    fn act(&mut self, line: &str) -> Result<Vec<String>, String> {
        let members = self.rows.iter().take_while(|row| row.state != "gone");
        let mut names = Vec::from_iter(members.map(|row| row.name.as_str()));
        let find = |name| {
            let index = names.iter().position(|it| it == name);
            index.ok_or_else(|| format!("{name} is not a node of the ring"))
        };
        match &Vec::from_iter(line.split_whitespace())[..] {
            ["add", new @ ..] => names.extend(new),
            ["remove", name] if names == [*name] => return Err("the last node must stay".into()),
            ["remove", name] => _ = names.remove(find(name)?),
            ["put", keys @ ..] => self.keys.extend(keys.iter().map(ToString::to_string)),
            ["expect", claim @ ..] => {
                let all = Vec::from_iter(self.rows.iter().map(|row| row.name.as_str()));
                let found = |id: NodeId, claim: &[&str]| self.rows[id.0 as usize - 1].found(claim);
                Names::of_nodes(&all)?.expect(claim, found)?;
            }
            _ => return Err("a ring knows `add`, `remove`, `put` and `expect`".into()),
        }
        Names::of_nodes(&names)?;

        // A ring numbers its nodes in the order of their ids.
        let hash = |name: &str| KeyHash::of(name.as_bytes());
        names.sort_by_key(|name| hash(name));
        self.keys.sort_by_key(|key| hash(key));
        self.keys.dedup();
        let ring = Nodes::new(names.iter().map(|name| NodeId(hash(name).0)))
            .and_then(|nodes| Ring::with_points(nodes, 1))
            .map_err(|why| why.to_string())?;

        let percent = |hash: u64| (u128::from(hash) * 100) >> 64;
        let (mut rows, mut told) = (Vec::new(), Vec::new());
        for (point, node) in ring.points() {
            let name = names[node as usize];
            let keys = (self.keys.iter()).filter(|key| ring.position(hash(key)) == node as usize);
            let keys = Vec::from_iter(keys.map(|key| (percent(hash(key).0), key)));
            let cells = Vec::from_iter(keys.iter().map(|(at, key)| format!("{key}@{at}")));
            let had = |key| (self.rows.iter()).any(|it| it.name == name && it.cells.contains(key));
            let new = cells.iter().filter(|key| !had(*key));
            told.extend(new.map(|key| format!("{name} takes {key}")));
            let mut points = vec![format!("{} {name}", percent(point))];
            points.extend(keys.iter().map(|(at, key)| format!("{at} {key}")));
            rows.push(Row {
                points: Some(points),
                ..Row::new(name, format!("at {}", percent(point)), cells, 0)
            });
        }
        let gone = self.rows.iter().filter(|it| !names.contains(&&*it.name));
        rows.extend(gone.map(|it| Row {
            points: Some(Vec::new()),
            ..Row::new(&it.name, "gone", Vec::new(), 0)
        }));
        self.rows = rows;
        Ok(told)
    }

    fn rows(&self) -> Vec<Row> {
        self.rows.clone()
    }
}
