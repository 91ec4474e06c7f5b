//! The changes of types that `synod::encoding` allows, and those that it detects.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod::Replicated;
use synod::encoding::{decode, encode};

use crate::support::{Site, assert_says};

#[derive(Serialize, Deserialize, PartialEq, Debug)]
enum First {
    Add { item: String, count: u8 },
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
enum Second {
    Clear,
    #[serde(rename = "Add")]
    Receive {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shelf: Option<u8>,
        count: i64,
        item: Option<String>,
    },
}

fn first() -> First {
    First::Add {
        item: "a".into(),
        count: 3,
    }
}

fn second(shelf: Option<u8>, count: i64) -> Second {
    Second::Receive {
        shelf,
        count,
        item: Some("a".into()),
    }
}

/// A state that keeps its commands.
#[derive(Serialize, Deserialize)]
struct History<C>(Vec<C>);

impl<C: Serialize + DeserializeOwned + Send + 'static> Replicated for History<C> {
    type Command = C;
    type Response = usize;
    type Query = ();
    type Answer = usize;

    fn apply(&mut self, command: C) -> usize {
        self.0.push(command);
        self.0.len()
    }

    fn query(&self, (): &()) -> usize {
        self.0.len()
    }
}

#[test]
fn both_releases_read_each_other_until_an_addition_is_used() {
    let golden = b"\x01\x81\xa3Add\x82\xa4item\xa1a\xa5count\x03";
    assert_eq!(encode(&first()).unwrap(), golden[..]);
    assert_eq!(decode(golden), Ok(second(None, 3)));
    let by_first = |value: Second| decode::<First>(&encode(&value).unwrap());
    assert_eq!(by_first(second(None, 3)), Ok(first()));
    assert_says(by_first(second(Some(1), 3)), "unknown field `shelf`");
    assert_says(by_first(second(None, 300)), "300");
    assert_says(by_first(Second::Clear), "unknown variant `Clear`");
    assert_says(decode::<u8>(b"\x02\x03"), "format");
}

#[tokio::test]
async fn a_downgraded_node_stops_instead_of_diverging() {
    let site = Site::new(1);
    let old = || site.node(1).found(true).start(History::<First>(Vec::new()));
    let new = || site.node(1).start(History::<Second>(Vec::new()));
    let server = old().await.unwrap();
    server.client().submit(first()).await.unwrap();
    server.node().snapshot().await.unwrap();
    let client = site.client::<History<Second>>().await;
    assert_eq!(client.submit(second(None, 1)).await, Ok(2));
    assert_says(client.submit(second(Some(1), 1)).await, "refused");
    server.shutdown().await.unwrap();

    for count in [3, 4] {
        let server = new().await.unwrap();
        assert_eq!(client.submit(second(Some(1), 1)).await, Ok(count));
        if count == 4 {
            server.node().snapshot().await.unwrap();
        }
        server.shutdown().await.unwrap();
        assert_says(
            old().await.unwrap().stopped().await,
            "shelf`; start this node with a release",
        );
    }
}

#[tokio::test]
async fn an_unreadable_snapshot_does_not_replace_the_log() {
    /// The field lacks `default`.
    #[derive(Serialize, Deserialize)]
    struct Faulty {
        #[serde(skip_serializing_if = "String::is_empty")]
        text: String,
    }

    impl Replicated for Faulty {
        type Command = ();
        type Response = ();
        type Query = ();
        type Answer = ();

        fn apply(&mut self, (): ()) {
            self.text.clear();
        }

        fn query(&self, (): &()) {}
    }

    let site = Site::new(1);
    let start = |text: &str| site.node(1).found(true).start(Faulty { text: text.into() });
    assert_says(start("").await, "missing field `text`");
    let server = start("a").await.unwrap();
    server.client().submit(()).await.unwrap();
    assert_says(server.node().snapshot().await, "missing field `text`");
}

#[test]
fn a_deep_enum_does_not_overflow_the_stack() {
    #[derive(Deserialize, PartialEq, Debug)]
    enum Chain {
        L,
        N(Box<Self>),
    }
    let nested =
        |depth| decode::<Chain>(&[&b"\x01"[..], &b"\x81\xa1N".repeat(depth), b"\xa1L"].concat());
    assert!(nested(120).is_ok());
    assert_says(nested(100_000), "depth limit");
}

#[test]
fn an_unknown_field_is_found_in_every_position() {
    #[derive(Serialize, Deserialize)]
    enum Nest<T: Ord> {
        Optional(Option<T>),
        Newtype(Newtype<T>),
        Tuple(u128, std::net::IpAddr, T),
        Struct { list: Vec<T> },
        Value(std::collections::BTreeMap<u8, T>),
        Key(std::collections::BTreeMap<T, u8>),
    }
    #[derive(Serialize, Deserialize)]
    struct Newtype<T>(T);
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Later {
        x: u8,
        y: u8,
    }
    #[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
    struct Earlier {
        x: u8,
    }

    let it = Later { x: 1, y: 2 };
    for (value, text) in [
        (Nest::Optional(Some(it)), ".y`"),
        (Nest::Newtype(Newtype(it)), ".y`"),
        (Nest::Tuple(u128::MAX, [127, 0, 0, 1].into(), it), "2.y`"),
        (Nest::Struct { list: vec![it] }, "list.0.y`"),
        (Nest::Value([(7, it)].into()), "7.y`"),
        (Nest::Key([(it, 7)].into()), "unknown field in the key"),
    ] {
        let bytes = encode(&value).unwrap();
        decode::<Nest<Later>>(&bytes).unwrap();
        assert_says(decode::<Nest<Earlier>>(&bytes), text);
    }
}
