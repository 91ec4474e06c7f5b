//! The smallest driver of a [`Server`]: one connection in memory, and a log that commits each entry
//! at once. The client sets a watch and creates the node, and the event precedes the reply.

#![allow(clippy::print_stdout, reason = "the frames are the result")]

use std::error::Error;

use bytes::BytesMut;
use synod_core::{Instant, LogIndex, NodeId};
use synod_zookeeper::wire::{
    Acl, ConnectRequest, ConnectResponse, Create, CreateFlags, Permissions, Read, Reply, Request,
    Write, Xid, take_frame,
};
use synod_zookeeper::{Config, Output, Server};

fn main() -> Result<(), Box<dyn Error>> {
    let requests = [
        Request::Read(Read::Exists {
            path: "/leader".into(),
            watch: true,
        }),
        Request::Write(Write::Create(Create {
            path: "/leader".into(),
            data: None,
            acl: vec![Acl::anyone(Permissions::ALL)],
            flags: CreateFlags::EPHEMERAL,
        })),
    ];
    let mut sent = BytesMut::new();
    ConnectRequest::default().encode(&mut sent);
    for (xid, request) in (0..).zip(&requests) {
        request.encode(Xid(xid), &mut sent);
    }

    let mut received = serve(sent)?;
    let first = take_frame(&mut received, 1024)?.ok_or("no response")?;
    println!("session {}", ConnectResponse::decode(first)?.session);
    while let Some(frame) = take_frame(&mut received, 1024)? {
        let opcode_of = |xid: Xid| requests.get(xid.0 as usize).map(Request::opcode);
        println!("{:?}", Reply::decode(frame, opcode_of)?.result);
    }
    Ok(())
}

/// Returns what a new server answers to the bytes of a client.
fn serve(mut input: BytesMut) -> Result<BytesMut, Box<dyn Error>> {
    // A real driver reads clocks, and takes the nonce and the password from the operating system.
    let now = Instant::START;
    let unix_ms = 1_700_000_000_000;
    let mut server = Server::new(Config::default(), NodeId(1), 0x5eed);
    server.leader_changed(Some(NodeId(1)), now);
    let connection = server.accept("192.0.2.1:40000".parse()?, [7; 16], now)?;

    let mut output = BytesMut::new();
    let mut index = 0;
    let mut action = Some(Output::Wake(connection));
    while let Some(next) = action {
        match next {
            Output::Propose(entry) => {
                index += 1;
                server.apply(LogIndex(index), &entry, now)?;
            }
            Output::Wake(connection) => {
                server.receive(connection, &mut input, now);
                while let Some(bytes) = server.transmit(connection, now) {
                    output.extend_from_slice(&bytes);
                }
            }
            Output::Close(_, reason) => return Err(reason.into()),
            Output::Expired { session, .. } => println!("{} has expired", session.id),
        }
        action = server.poll(now, unix_ms);
    }
    Ok(output)
}
