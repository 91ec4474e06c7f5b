//! ZooKeeper's scripts, and the shell of its C client.

use std::process::Command;

use crate::dialogue::Dialogue;
use crate::process::Ensemble;
use crate::{JVM_OPTIONS, find_file};

pub(crate) const ZKCLI: &str = "/usr/share/zookeeper/bin/zkCli.sh";
const ZKSERVER: &str = "/usr/share/zookeeper/bin/zkServer.sh";
const C_CLIENT: &str = "/usr/lib/zookeeper/bin/cli_mt";

pub(crate) fn find_c_client() -> Result<(), String> {
    find_file(C_CLIENT, "zookeeper-bin")
}

pub(crate) fn script(path: &str) -> Command {
    let mut command = Command::new(path);
    command.env("JVMFLAGS", JVM_OPTIONS.join(" "));
    command
}

pub(crate) fn zkcli_works() {
    let ensemble = Ensemble::start(3, "extendedTypesEnabled=true");
    let mut command = script(ZKCLI);
    command.args(["-server", &ensemble.connect_string()]);
    let mut shell = Dialogue::start(command);
    shell.expect(&["SyncConnected"]);
    let steps: &[(&str, &[&str])] = &[
        ("create /a first", &["Created /a"]),
        ("create /a again", &["Node already exists: /a"]),
        ("create -s /a/n-", &["Created /a/n-0000000000"]),
        ("create -e /a/e", &["Created /a/e"]),
        ("create /a/e/x", &["Ephemerals cannot have children"]),
        ("create -c /a/c", &["Created /a/c"]),
        ("create -t 600000 /a/t", &["Created /a/t"]),
        ("ls /a", &["[c, e, n-0000000000, t]"]),
        (
            "get -s -w /a",
            &["first", "cversion = 4", "numChildren = 4"],
        ),
        (
            "set -s /a second",
            &["type:NodeDataChanged path:/a", "dataVersion = 1"],
        ),
        ("set -v 0 /a third", &["version No is not valid"]),
        ("delete /a", &["Node not empty: /a"]),
        ("getEphemerals /", &["[/a/e]"]),
        ("getAllChildrenNumber /a", &["4"]),
        ("sync /a", &["Sync is OK"]),
        (
            "addWatch /a\ncreate /a/t/deep",
            &["type:NodeCreated path:/a/t/deep"],
        ),
        ("removewatches /a -a", &["PersistentWatchRemoved"]),
        (
            "create /s secret digest:bob:fyVmFCwVbTJYrznoSu1koqYEYF0=:r",
            &["Created /s"],
        ),
        ("get /s", &["Insufficient permission : /s"]),
        ("addauth digest bob:secret\nget /s", &["secret"]),
        ("whoami", &["digest: bob"]),
        ("getAcl /s", &["'digest,'bob:x"]),
        ("deleteall /a\nls /", &["[s, zookeeper]"]),
    ];
    for (line, answers) in steps {
        shell.call(line, answers);
    }
}

pub(crate) fn zkserver_tells_the_mode() {
    let ensemble = Ensemble::start(1, "");
    let mut command = script(ZKSERVER);
    command.arg("status").arg(ensemble.file(0, "zoo.cfg"));
    Dialogue::start(command).expect(&["Mode: standalone"]);
}

pub(crate) fn the_c_client_works() {
    let ensemble = Ensemble::start(3, "extendedTypesEnabled=true");
    let mut command = Command::new(C_CLIENT);
    command.args(["-h", &ensemble.connect_string()]);
    let mut shell = Dialogue::start(command);
    shell.expect(&["Got a new session id"]);
    let steps: &[(&str, &[&str])] = &[
        ("create /a", &["name = /a"]),
        ("create /a", &["rc = -110"]),
        ("create2 +s /a/n-", &["name = /a/n-0000000000"]),
        ("create +e /a/e", &["name = /a/e"]),
        ("create +c /c", &["name = /c"]),
        ("create +t=600000 /t", &["name = /t"]),
        ("get /a", &["value_len = 3"]),
        ("aset /a second", &["CHANGED_EVENT", "version=1"]),
        ("get /a", &["second"]),
        ("ls2 /a", &["\tn-0000000000", "\te"]),
        ("adelete /a/e", &["CHILD_EVENT", "rc = 0"]),
        ("adelete /a", &["rc = -111"]),
        ("exists /missing", &["Error -101"]),
        ("sync /a", &["name = /a"]),
    ];
    for (line, answers) in steps {
        shell.call(line, answers);
    }
}
