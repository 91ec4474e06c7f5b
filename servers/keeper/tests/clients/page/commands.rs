//! The commands of the admin server beside those of a real ZooKeeper.

use std::collections::BTreeSet;

use serde_json::Value;

use super::http::{Http, LINES};
use crate::client::Client;
use crate::process::Ensemble;
use crate::support::{free_port, own_and_watch};
use crate::{JARS, find_file, find_zookeeper, start_zookeeper};

const COMMANDS: &str = "conf cons dirs dump envi isro mntr ruok srvr stat wchc wchp wchs";

/// ZooKeeper with the libraries of its admin server.
const CLASS_PATH: &str = "zookeeper slf4j-simple jackson-annotations jackson-core jackson-databind \
    jetty9-http jetty9-io jetty9-security jetty9-server jetty9-servlet jetty9-util servlet-api";

/// The fields that ZooKeeper lacks.
const OWN: [&str; 5] = [
    "/client_memory_bytes:",
    "/is_cut:",
    "/disk_full:",
    "/failing_tasks:",
    "/secure_client_port:",
];

pub(crate) fn find() -> Result<(), String> {
    find_zookeeper()?;
    find_file(&format!("{JARS}/jetty9-servlet.jar"), "libjetty9-java")
}

pub(crate) fn have_zookeepers_fields() {
    let ours = Ensemble::start(1, LINES);
    let port = free_port();
    let lines = format!("{LINES}admin.serverPort={port}");
    let real = Ensemble::prepare(&["participant"], &lines);
    let _server = start_zookeeper(CLASS_PATH, &real);

    let _clients = [&ours, &real].map(|one| {
        let mut client = Client::connect(one.addresses[0]).unwrap();
        own_and_watch(&mut client, "/e");
        client
    });
    let ours = Http::admin(&ours, 0).login("super:test");
    let real = Http {
        address: ([127, 0, 0, 1], port).into(),
        headers: String::new(),
    };
    for name in COMMANDS.split(' ') {
        let (ours, real) = (ours.command(name), real.command(name));
        assert_eq!(ours["command"], real["command"]);
        let (ours, real) = (fields("", &ours), fields("", &real));
        let mut foreign = Vec::from_iter(ours.difference(&real));
        foreign.retain(|field| !OWN.iter().any(|own| field.contains(own)));
        assert!(foreign.is_empty(), "{name}: {foreign:?}");
    }
}

/// Returns the path and the type of each value. Keys that are numbers count as equal.
fn fields(path: &str, value: &Value) -> BTreeSet<String> {
    let kind = match value {
        Value::Object(map) => {
            let field = |(key, value): (&String, _)| {
                let key = if key.parse::<i64>().is_ok() { "0" } else { key };
                fields(&format!("{path}/{key}"), value)
            };
            return map.iter().flat_map(field).collect();
        }
        Value::Array(items) => {
            let path = format!("{path}[]");
            return items.iter().flat_map(|it| fields(&path, it)).collect();
        }
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "fraction",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
    };
    BTreeSet::from([format!("{path}:{kind}")])
}
