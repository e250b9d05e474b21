//! The terminal interface of `leasehold top`.

mod render;
#[cfg(test)]
mod tests;
mod view;

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use leasehold::raw::Env;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};

use crate::exit::{Exit, Failure};
use crate::monitor::{Monitor, Snapshot};
use view::View;

/// How often the terminal is checked for input.
const INPUT_INTERVAL: Duration = Duration::from_millis(25);

/// Runs the interface until the user quits, and restores the terminal.
pub(crate) async fn run(monitor: &Monitor) -> Result<Exit, Failure> {
    let failure = |cause| Failure::system("failed to use the terminal", cause);
    let terminated = crate::supervise::termination().map_err(failure)?;
    let stores = monitor.stores.values().cloned().collect::<Vec<_>>().join(", ");
    let view = RefCell::new(View::new(stores, Snapshot::new(monitor.pending())));
    let refresh = monitor.watch_locks(|snapshot| view.borrow_mut().update(snapshot));
    let mut terminal = ratatui::try_init().map_err(failure)?;
    let result = tokio::select! {
        result = interact(&mut terminal, &view, &monitor.env) => result,
        never = refresh => match never {},
        () = terminated => Ok(()),
    };
    ratatui::restore();
    result.map(|()| Exit::Code(0)).map_err(failure)
}

async fn interact(
    terminal: &mut DefaultTerminal,
    view: &RefCell<View>,
    env: &Env,
) -> io::Result<()> {
    loop {
        while event::poll(Duration::ZERO)? {
            let mut view = view.borrow_mut();
            view.needs_redraw = true;
            if let Event::Key(key) = event::read()?
                && view.handle_key(key).is_break()
            {
                return Ok(());
            }
        }
        view.borrow_mut().set_time(env.now());
        if std::mem::take(&mut view.borrow_mut().needs_redraw) {
            terminal.draw(|frame| render::draw(frame, &mut view.borrow_mut()))?;
        }
        tokio::time::sleep(INPUT_INTERVAL).await;
    }
}
