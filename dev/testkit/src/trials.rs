//! A harness whose tests can report themselves as ignored, with the reason.

use core::time::Duration;
use std::process::ExitCode;
use std::sync::Mutex;

pub use libtest_mimic::Trial;
use libtest_mimic::{Arguments, Completion};

/// The default number of tests that run at the same time. They mostly wait for servers.
const THREADS: usize = 4;

const TIMEOUT: Duration = Duration::from_secs(90);

/// Calls `trial` with the path of each test, as text, and with the test. A test that is missing in
/// the list is dead code, which the lints refuse.
#[macro_export]
macro_rules! trials {
    ($trial:expr; $($test:path,)*) => {
        vec![$($trial(stringify!($test), $test)),*]
    };
}

/// Runs the tests that the command line selects.
pub fn run(trials: Vec<Trial>) -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// Runs the selected tests one at a time, whatever number of threads the command line names.
pub fn run_in_sequence(trials: Vec<Trial>) -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads = Some(1);
    libtest_mimic::run(&arguments, trials).exit_code()
}

/// Returns a test that runs on any machine.
pub fn plain(name: impl Into<String>, test: impl FnOnce() + Send + 'static) -> Trial {
    Trial::test(name, || {
        test();
        Ok(())
    })
}

/// Returns a test that gets the result of `find`. If `find` fails, the test is ignored with the
/// error as the reason.
pub fn needing<T, E: ToString>(
    name: impl Into<String>,
    find: impl FnOnce() -> Result<T, E> + Send + 'static,
    test: impl FnOnce(T) + Send + 'static,
) -> Trial {
    Trial::ignorable_test(name, || {
        let outcome = find().map(test);
        Ok(outcome.map_or_else(Completion::ignored_with, |()| Completion::Completed))
    })
}

/// Returns a test that is ignored on Windows, because it needs the signals or the shell of Unix.
pub fn on_unix(name: impl Into<String>, test: impl FnOnce() + Send + 'static) -> Trial {
    let find = || cfg!(unix).then_some(()).ok_or("needs Unix");
    needing(name, find, |()| test())
}

/// Marks a test as `#[ignore = "reason"]` does: it runs only with `--include-ignored` or
/// `--ignored`.
pub fn ignored(reason: impl ToString + Send + 'static, trial: Trial) -> Trial {
    let arguments = Arguments::from_args();
    if arguments.include_ignored || arguments.ignored || arguments.list {
        return trial.with_ignored_flag(true);
    }
    // The harness prints a reason only if the test itself returns one.
    Trial::ignorable_test(trial.name(), move || Ok(Completion::ignored_with(reason)))
}

/// Returns a test that is [`ignored`] because it starts `server`. On request, it runs as one of
/// [`needing`].
pub fn on_server<T, E: ToString>(
    server: &str,
    name: impl Into<String>,
    find: impl FnOnce() -> Result<T, E> + Send + 'static,
    test: impl FnOnce(T) + Send + 'static,
) -> Trial {
    ignored(format!("needs {server}"), needing(name, find, test))
}

/// Runs a test on a runtime of its own, and fails it after 90 seconds.
pub fn block_on<T>(test: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build().unwrap();
    let limited = runtime.block_on(async { tokio::time::timeout(TIMEOUT, test).await });
    limited.expect("the test ends in time")
}

/// Waits until `condition` holds. The time-out of [`block_on`] bounds the wait.
pub async fn until(mut condition: impl AsyncFnMut() -> bool) {
    while !condition().await {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The idle servers of tests that have passed. A server takes seconds to create.
#[derive(Debug)]
pub struct Pool<S>(Mutex<Vec<S>>);

impl<S> Pool<S> {
    /// Runs `test` on an idle server, or else on a new one, and keeps the server that it returns.
    /// A test that fails drops its server, whose state is unknown.
    pub fn lend(&self, start: impl FnOnce() -> S, test: impl AsyncFnOnce(S) -> S) {
        let idle = self.0.lock().unwrap().pop();
        let server = block_on(test(idle.unwrap_or_else(start)));
        self.0.lock().unwrap().push(server);
    }
}

impl<S> Default for Pool<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}
