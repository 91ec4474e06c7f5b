//! A node without peers.

use synod::{ClientBuilder, Server};

use crate::support::{PATIENCE, Site, patient, refuses, serve};

#[tokio::test]
async fn a_standalone_node_needs_no_port_keeps_its_data_and_can_get_peers() {
    let site = Site::new(2);
    let alone = || Server::standalone("orders", site.data(1));
    let server = serve(alone()).await;
    assert_eq!(patient(&server).submit("n".into()).await, Ok(1));
    server.shutdown().await.unwrap();

    let server = serve(alone().clients("127.0.0.1:0")).await;
    let remote = ClientBuilder::new("orders", server.client_address().unwrap());
    let client = remote.connect::<crate::support::Counters>().await.unwrap();
    assert_eq!(client.submit("n".into()).await, Ok(2));
    server.shutdown().await.unwrap();

    let named = |name, id| {
        Server::named("orders", name)
            .data(site.data(id))
            .clients(site.server(id))
    };
    refuses(named("standalone", 1), "names no node").await;
    let peers = format!("standalone={}, b={}", site.address(1), site.address(2));
    let _first = serve(named("standalone", 1).peers(&peers)).await;
    let admin = ClientBuilder::new("orders", site.server(1))
        .build_admin()
        .unwrap();
    let admin = admin.with_timeout(PATIENCE);
    let add = async { admin.add_named("b").await.unwrap() };
    let (second, _) = tokio::join!(serve(named("b", 2).peers(&peers).join(true)), add);
    assert_eq!(patient(&second).query("n").await, Ok(2));
}
