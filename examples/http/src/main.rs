//! The command line.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

use std::process::ExitCode;

use lexopt::prelude::*;
use synod_http::{Error, Settings};

const USAGE: &str = "\
usage: synod-http demo
       synod-http --id ID --peers LIST --http LIST --data DIRECTORY [--found]

  demo      runs three nodes on this machine, with temporary data
  --id      the number of this node
  --peers   the addresses at which the nodes replicate: 1=a:7000,2=b:7000,3=c:7000
  --http    the addresses at which they serve HTTP: 1=a:8000,2=b:8000,3=c:8000
  --data    the directory of this node
  --found   allows an empty directory; for the first start of a cluster only";

enum Action {
    Help,
    Demo,
    Serve(Settings),
}

#[tokio::main]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), Error> {
    match parse().map_err(|error| format!("{error}\n\n{USAGE}"))? {
        Action::Help => println!("{USAGE}"),
        Action::Demo => synod_http::demo().await?,
        Action::Serve(settings) => synod_http::serve(settings).await?,
    }
    Ok(())
}

fn parse() -> Result<Action, lexopt::Error> {
    if std::env::args_os().skip(1).eq(["demo"]) {
        return Ok(Action::Demo);
    }
    let (mut id, mut peers, mut http, mut data, mut found) = (None, None, None, None, false);
    let mut parser = lexopt::Parser::from_env();
    while let Some(argument) = parser.next()? {
        match argument {
            Long("id") => id = Some(parser.value()?.parse()?),
            Long("peers") => peers = Some(parser.value()?.parse()?),
            Long("http") => http = Some(parser.value()?.parse()?),
            Long("data") => data = Some(parser.value()?.into()),
            Long("found") => found = true,
            Long("help") | Short('h') => return Ok(Action::Help),
            Value(word) if word == "demo" => return Err("demo takes no options".into()),
            _ => return Err(argument.unexpected()),
        }
    }
    Ok(Action::Serve(Settings {
        id: id.ok_or("--id is missing")?,
        peers: peers.ok_or("--peers is missing")?,
        http: http.ok_or("--http is missing")?,
        data: data.ok_or("--data is missing")?,
        found,
    }))
}
