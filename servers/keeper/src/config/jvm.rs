//! The settings that ZooKeeper would get as options of the JVM, `-Dname=value`.
//!
//! Only a shell can tell which options of a script take effect, and a wrong guess could turn off
//! the ACLs. So the options in scripts are never applied. They refuse the start, or get a warning.

use std::io::ErrorKind;
use std::path::Path;

use super::entry::{ConfigError, Entry};
use super::settings::Settings;
use super::{keys, properties};

/// The variables whose options are applied: those that the scripts of Kafka and ZooKeeper pass on.
const APPLIED: &str = "KAFKA_OPTS SERVER_JVMFLAGS JVMFLAGS";

/// The variables that may also reach the JVM, but may be meant for another program.
const SEARCHED: &str = "EXTRA_ARGS JAVA_OPTS JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS _JAVA_OPTIONS";

/// The scripts that `zkEnv.sh` runs from the directory of `zoo.cfg`. The first is Debian's.
const SCRIPTS: [&str; 3] = ["environment", "zookeeper-env.sh", "java.env"];

/// Adds the options from the environment, and examines those in the scripts in `directory`. As in
/// ZooKeeper, a key of the file overrides an option.
pub(super) fn add_options(settings: &mut Settings, directory: &Path) -> Result<(), ConfigError> {
    let mut applied = in_variables(APPLIED);
    let mut searched = in_variables(SEARCHED);
    for name in SCRIPTS {
        searched.extend(in_script(&directory.join(name), &mut settings.warnings)?);
    }
    applied.retain(|entry| settings.get(&entry.key).is_none());
    searched.retain(|entry| settings.get(&entry.key).is_none());
    // Each entry counts, because a later one that turns the feature off may not take effect.
    for entry in applied.iter().chain(&searched) {
        settings.warnings.extend(keys::review(entry)?);
    }
    for entry in searched.iter().filter(|entry| keys::is_option(&entry.key)) {
        let is_covered = applied
            .iter()
            .any(|it| it.key == entry.key && it.value == entry.value);
        if keys::protects(entry) && !is_covered {
            return Err(
                entry.error("asks for security, and is not applied here; copy it into zoo.cfg")
            );
        }
        settings.warn(entry, "is not applied; move it into zoo.cfg");
    }
    settings.extend(applied);
    Ok(())
}

fn in_variables(names: &str) -> Vec<Entry> {
    let in_variable = |name| {
        let flags = std::env::var_os(name).unwrap_or_default();
        options(name, &flags.to_string_lossy())
    };
    names.split(' ').flat_map(in_variable).collect()
}

fn in_script(path: &Path, warnings: &mut Vec<String>) -> Result<Vec<Entry>, ConfigError> {
    let file = path.display();
    let script = match properties::read(path) {
        Ok(script) => script,
        Err(why) if matches!(why.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => {
            String::new()
        }
        Err(why) => return Err(ConfigError(format!("cannot read {file}: {why}"))),
    };
    let mut entries = Vec::new();
    for (line, number) in script.lines().zip(1..) {
        let line = line.trim_start().trim_start_matches("export ");
        let is_for_clients = line.starts_with("CLIENT_JVMFLAGS=") && !line.contains("SERVER_");
        if line.starts_with('#') || is_for_clients {
            continue;
        }
        let origin = format!("{file}:{number}");
        let sources = line
            .split_whitespace()
            .any(|it| it == "." || it == "source");
        if sources || line.contains("$(") || line.contains(['`', '@']) {
            warnings.push(format!(
                "{origin}: options that this line gets elsewhere are not seen"
            ));
        }
        entries.extend(options(&origin, line));
    }
    Ok(entries)
}

/// Returns the options in a text that concern this server.
fn options(origin: &str, text: &str) -> Vec<Entry> {
    let text = text.replace(['"', '\''], "");
    let words = text.split(|c: char| c.is_whitespace() || ";}\\".contains(c));
    words.filter_map(|word| option(origin, word)).collect()
}

fn option(origin: &str, word: &str) -> Option<Entry> {
    let (_, option) = word.split_once("-D")?;
    let (name, value) = option.split_once('=').unwrap_or((option, ""));
    let key = match name {
        "java.security.auth.login.config"
        | "jute.maxbuffer"
        | "readonlymode.enabled"
        | "znode.container.checkIntervalMs" => name,
        _ => name.strip_prefix("zookeeper.")?,
    };
    (keys::is_option(key) || keys::is_lacking(key)).then(|| Entry {
        origin: origin.into(),
        key: key.into(),
        value: value.into(),
    })
}
