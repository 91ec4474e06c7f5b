//! The command `top`: a dashboard of the cluster.

mod columns;
mod dashboard;
mod draw;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal as _};
use std::pin::pin;
use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use ratatui::style::{Color, Style};
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior};

use crate::connection::Target;
use crate::output::print_line;
use crate::poll::{self, Poll};
use crate::system::{self, Screen};
use dashboard::Dashboard;

/// Shows the dashboard until the user quits. Without a terminal, prints it once.
pub(crate) async fn run(target: &Target, interval: Duration) -> Result<(), String> {
    let mut polls = pin!(polls(target, interval));
    let mut dashboard = Dashboard {
        program: target.program,
        ..Dashboard::default()
    };
    let is_dumb = std::env::var_os("TERM").is_some_and(|name| name == "dumb");
    if io::stdin().is_terminal() && io::stdout().is_terminal() && !is_dumb {
        return show(dashboard, polls)
            .await
            .map_err(|error| format!("cannot use the terminal: {error}"));
    }
    let mut answered = Ok(());
    // A rate needs two polls.
    for (at, poll) in polls.by_ref().take(2).collect::<Vec<_>>().await {
        answered = poll.check_answers();
        dashboard.update(at, poll);
    }
    draw::plain(&dashboard).lines().for_each(print_line);
    answered
}

/// Returns the reports of each interval, with the time since the first poll.
fn polls(target: &Target, interval: Duration) -> impl Stream<Item = (Duration, Poll)> {
    let (began, mut ticks) = (Instant::now(), tokio::time::interval(interval));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    stream::unfold(ticks, move |mut ticks| async move {
        ticks.tick().await;
        Some(((began.elapsed(), poll::collect(target).await), ticks))
    })
}

async fn show(
    mut dashboard: Dashboard,
    mut polls: impl Stream<Item = (Duration, Poll)> + Unpin,
) -> io::Result<()> {
    let mut ended = pin!(system::ended()?);
    let mut screen = Screen::enter()?;
    let mut quit = quit_key();
    let is_monochrome = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    loop {
        screen.terminal.draw(|frame| {
            let area = frame.area();
            frame.render_widget(&dashboard, area);
            if is_monochrome {
                frame
                    .buffer_mut()
                    .set_style(area, Style::new().fg(Color::Reset));
            }
        })?;
        tokio::select! {
            Some((at, poll)) = polls.next() => dashboard.update(at, poll),
            () = screen.resized() => {}
            _ = &mut quit => return Ok(()),
            () = &mut ended => return Ok(()),
        }
    }
}

/// Waits for a key that quits, on a thread of its own because the read cannot be cancelled.
fn quit_key() -> oneshot::Receiver<()> {
    let (pressed, quit) = oneshot::channel();
    std::thread::spawn(move || {
        system::wait_for_quit_key();
        let _unless_ended = pressed.send(());
    });
    quit
}
