//! Headless Chromium, controlled by its `DevTools` protocol: JSON messages that end with a zero
//! byte.

use std::ffi::{OsStr, OsString};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command};

use serde_json::{Value, json};
use synod_testkit::wait::retry;
use tempfile::TempDir;

/// Returns the program that `SYNOD_BROWSER` names, or one that is installed.
///
/// # Errors
///
/// There is none.
pub(crate) fn find() -> Result<OsString, &'static str> {
    if cfg!(windows) {
        return Err("the pipe to a browser needs Unix");
    }
    let runs = |name: &OsString| {
        let output = Command::new(name).arg("--version").output();
        output.is_ok_and(|output| output.status.success())
    };
    let names = ["chromium", "chromium-browser", "google-chrome"].map(OsString::from);
    let found = std::env::var_os("SYNOD_BROWSER").or_else(|| names.into_iter().find(runs));
    found.ok_or("no browser: install chromium, or set SYNOD_BROWSER")
}

/// A browser with one tab. Each method fails after an uncaught exception, a dialogue, or a
/// violation of the page's policy.
#[derive(Debug)]
pub(crate) struct Browser {
    process: Child,
    pipe: BufReader<system::Pipe>,
    session: Option<Value>,
    calls: u64,
    _profile: TempDir,
}

impl Browser {
    /// Starts the browser. It can reach only `127.0.0.1`.
    pub(crate) fn start(program: &OsStr) -> Self {
        let profile = TempDir::new().unwrap();
        let (process, ours) = system::spawn(program, profile.path());
        let mut browser = Self {
            process,
            pipe: BufReader::new(ours),
            session: None,
            calls: 0,
            _profile: profile,
        };
        let mut tab = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        tab["flatten"] = true.into();
        browser.session = Some(browser.call("Target.attachToTarget", tab)["sessionId"].take());
        for method in ["Page.enable", "Runtime.enable", "Log.enable"] {
            browser.call(method, json!({}));
        }
        browser
    }

    /// Loads a page.
    pub(crate) fn open(&mut self, url: &str) {
        self.call("Page.navigate", json!({ "url": url }));
        self.wait_until(&format!(
            "location.href == '{url}' && document.readyState == 'complete'"
        ));
    }

    /// Evaluates JavaScript, in which `$` selects one element and `$$` all.
    pub(crate) fn evaluate(&mut self, script: &str) -> Value {
        let parameters =
            json!({ "expression": script, "awaitPromise": true, "includeCommandLineAPI": true });
        let mut outcome = self.call("Runtime.evaluate", parameters);
        assert!(outcome["exceptionDetails"].is_null(), "{script}: {outcome}");
        outcome["result"]["value"].take()
    }

    /// Waits until a script returns `true`.
    #[track_caller]
    pub(crate) fn wait_until(&mut self, script: &str) {
        retry(|| (script, self.evaluate(script)), |(_, it)| *it == true);
    }

    /// Waits until one of the selected elements is visible and contains a text.
    #[track_caller]
    pub(crate) fn wait_for_text(&mut self, selector: &str, text: &str) {
        let (selector, text) = (json!(selector), json!(text));
        self.wait_until(&format!(
            "$$({selector}).some(it => it.checkVisibility() && it.textContent.includes({text}))"
        ));
    }

    /// Asserts that the background follows the theme of the device.
    pub(crate) fn assert_two_themes(&mut self) {
        let [light, dark] = ["light", "dark"].map(|scheme| {
            let media =
                json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
            self.call("Emulation.setEmulatedMedia", media);
            self.evaluate("getComputedStyle(document.body).backgroundColor")
        });
        assert_ne!(light, dark);
    }

    pub(crate) fn become_a_phone(&mut self) {
        let phone = json!({ "width": 320, "height": 640, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", phone);
        self.wait_until("innerWidth == 320");
    }

    /// Calls a method of the protocol, and returns its result.
    pub(crate) fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.calls += 1;
        let mut call = json!({ "id": self.calls, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            call["sessionId"] = session.clone();
        }
        let call = format!("{call}\0");
        self.pipe.get_mut().write_all(call.as_bytes()).unwrap();
        loop {
            let mut bytes = Vec::new();
            self.pipe.read_until(0, &mut bytes).unwrap();
            assert_eq!(bytes.pop(), Some(0), "the browser has ended");
            let mut message: Value = serde_json::from_slice(&bytes).unwrap();
            let is_failure = !message["error"].is_null()
                || message["method"] == "Runtime.exceptionThrown"
                || message["method"] == "Page.javascriptDialogOpening"
                || message["params"]["entry"]["source"] == "security";
            assert!(!is_failure, "during {method}: {message}");
            if message["id"] == self.calls {
                return message["result"].take();
            }
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        system::kill(&self.process);
        self.process.wait().ok();
    }
}

#[cfg(unix)]
mod system {
    use std::ffi::OsStr;
    use std::os::fd::OwnedFd;
    pub(super) use std::os::unix::net::UnixStream as Pipe;
    use std::os::unix::process::CommandExt as _;
    use std::path::Path;
    use std::process::{Child, Command};

    use rustix::process::{Pid, Signal, geteuid, kill_process_group};
    use synod_testkit::wait::PATIENCE;

    const FLAGS: &str = "--headless --remote-debugging-pipe --disable-gpu --disable-quic --disable-dev-shm-usage --no-first-run \
                     --disable-background-networking --disable-component-update --disable-sync --no-proxy-server --log-level=3";

    pub(super) fn spawn(program: &OsStr, profile: &Path) -> (Child, Pipe) {
        let (ours, theirs) = Pipe::pair().unwrap();
        ours.set_read_timeout(Some(PATIENCE)).unwrap();
        // Chromium reads from descriptor 3 and writes to 4, which `Command` cannot set.
        let process = Command::new("sh")
            .args(["-c", r#"exec "$0" "$@" 3<&0 4>&0 </dev/null"#])
            .arg(program)
            .args(FLAGS.split(' '))
            .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
            .args(geteuid().is_root().then_some("--no-sandbox"))
            .arg(format!("--user-data-dir={}", profile.display()))
            .arg("about:blank")
            .env("TMPDIR", profile)
            .stdin(OwnedFd::from(theirs))
            .process_group(0)
            .spawn();
        (process.unwrap(), ours)
    }

    pub(super) fn kill(process: &Child) {
        kill_process_group(Pid::from_child(process), Signal::KILL).ok();
    }
}

#[cfg(windows)]
mod system {
    use std::ffi::OsStr;
    pub(super) use std::fs::File as Pipe;
    use std::path::Path;
    use std::process::Child;

    pub(super) fn spawn(_: &OsStr, _: &Path) -> (Child, Pipe) {
        unreachable!("`find` returns no browser");
    }

    pub(super) const fn kill(_: &Child) {}
}
