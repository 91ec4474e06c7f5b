//! Nodes on the loopback address of IPv6. The test has a harness of its own, so that it reports
//! itself as ignored on a machine without that address.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

use std::net::{Ipv6Addr, SocketAddr, UdpSocket};
use std::process::ExitCode;
use std::time::Duration;

use synod_gossip::Gossip;
use synod_testkit::trials;

fn main() -> ExitCode {
    let loopback = SocketAddr::from((Ipv6Addr::LOCALHOST, 0));
    trials::run(vec![trials::needing(
        "nodes_join_over_ipv6",
        move || UdpSocket::bind(loopback).map(drop),
        move |()| trials::block_on(nodes_join(loopback)),
    )])
}

async fn nodes_join(bind: SocketAddr) {
    let builder = |name| Gossip::builder("shop", name).bind(bind);
    let first = builder("a").start().await.unwrap();
    let seed = format!("[::1]:{}", first.local().address().port());
    let second = builder("b").seeds([seed]).start().await.unwrap();
    for node in [&first, &second] {
        node.joined(Duration::from_secs(60)).await.unwrap();
        assert_eq!(node.members(), [first.local(), second.local()]);
        assert_eq!(node.local().address().ip(), Ipv6Addr::LOCALHOST);
    }
}
