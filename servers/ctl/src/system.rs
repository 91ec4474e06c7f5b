//! The signals and the terminal, which differ between operating systems.

use std::io;

pub(crate) use terminal::{Screen, wait_for_quit_key};

/// Catches SIGINT and SIGTERM from now on, and returns a future that waits for one of them.
#[cfg(unix)]
pub(crate) fn ended() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

/// Catches Ctrl-C, Ctrl-Break, and the end of the console or the system from now on, and returns a
/// future that waits for one of them. Windows ends the process 5 s after its console was closed.
#[cfg(windows)]
pub(crate) fn ended() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

    let mut interrupt = ctrl_c()?;
    let mut break_key = ctrl_break()?;
    let mut close = ctrl_close()?;
    let mut shutdown = ctrl_shutdown()?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = break_key.recv() => {}
            _ = close.recv() => {}
            _ = shutdown.recv() => {}
        }
    })
}

#[cfg(unix)]
mod terminal {
    use std::io::{self, Stdout};

    use ratatui::Terminal;
    use ratatui::backend::TermionBackend;
    use ratatui::termion::event::Key;
    use ratatui::termion::input::TermRead as _;
    use ratatui::termion::raw::{IntoRawMode as _, RawTerminal};
    use ratatui::termion::screen::{AlternateScreen, IntoAlternateScreen as _};
    use tokio::signal::unix::{Signal, SignalKind, signal};

    /// The whole terminal. Dropping this restores it, also after an error or a panic.
    pub(crate) struct Screen {
        pub(crate) terminal: Terminal<TermionBackend<AlternateScreen<RawTerminal<Stdout>>>>,
        resizes: Signal,
    }

    impl Screen {
        pub(crate) fn enter() -> io::Result<Self> {
            let resizes = signal(SignalKind::window_change())?;
            let screen = io::stdout().into_raw_mode()?.into_alternate_screen()?;
            let terminal = Terminal::new(TermionBackend::new(screen))?;
            Ok(Self { terminal, resizes })
        }

        /// Waits until the size may have changed.
        pub(crate) async fn resized(&mut self) {
            self.resizes.recv().await;
        }
    }

    /// Blocks until the user quits, or the input ends.
    pub(crate) fn wait_for_quit_key() {
        let mut keys = io::stdin().keys().map_while(Result::ok);
        keys.find(|key| matches!(key, Key::Char('q' | 'Q') | Key::Esc | Key::Ctrl('c' | 'd')));
    }
}

#[cfg(windows)]
mod terminal {
    use std::io;
    use std::time::Duration;

    use ratatui::DefaultTerminal;
    use ratatui::crossterm::event::{self, KeyCode, KeyEvent, KeyModifiers};

    /// The whole console. Dropping this restores it, also after an error or a panic.
    pub(crate) struct Screen {
        pub(crate) terminal: DefaultTerminal,
    }

    impl Screen {
        pub(crate) fn enter() -> io::Result<Self> {
            let terminal = ratatui::try_init().inspect_err(|_| ratatui::restore())?;
            Ok(Self { terminal })
        }

        /// Waits until the size may have changed. No signal tells that.
        pub(crate) async fn resized(&self) {
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    }

    impl Drop for Screen {
        fn drop(&mut self) {
            ratatui::restore();
        }
    }

    /// Blocks until the user quits, or the input ends.
    pub(crate) fn wait_for_quit_key() {
        let quits = |key: KeyEvent| match key.code {
            KeyCode::Char('c' | 'd') => key.modifiers.contains(KeyModifiers::CONTROL),
            code => matches!(code, KeyCode::Char('q' | 'Q') | KeyCode::Esc),
        };
        while event::read().is_ok_and(|event| !event.as_key_press_event().is_some_and(quits)) {}
    }
}
