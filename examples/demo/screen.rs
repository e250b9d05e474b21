//! Displays the demo: a live table on a terminal, and plain log lines otherwise.

use std::collections::VecDeque;
use std::io::{self, IsTerminal, Write};

use crossterm::style::{Attribute, Color, Stylize};
use crossterm::{cursor, queue, terminal};
use tokio::time::Instant;

use crate::contender::{Contender, State};

/// The number of recent log lines shown below the table.
const LOG_LINES: usize = 6;

pub(crate) struct Screen {
    live: bool,
    started: Instant,
    title: String,
    recent_lines: VecDeque<String>,
    drawn: u16,
}

impl Screen {
    pub(crate) fn new(title: &str) -> Self {
        let dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        let live = io::stdout().is_terminal() && !dumb;
        if !live {
            println!("{title}");
        }
        let (started, title) = (Instant::now(), title.to_owned());
        Self { live, started, title, recent_lines: VecDeque::new(), drawn: 0 }
    }

    /// Logs one line and, on a terminal, redraws the table.
    pub(crate) fn log(&mut self, text: &str, contenders: &[Contender]) {
        let line = format!("{:6.2} s  {text}", self.started.elapsed().as_secs_f64());
        if !self.live {
            println!("{line}");
            return;
        }
        self.recent_lines.push_back(line);
        if self.recent_lines.len() > LOG_LINES {
            self.recent_lines.pop_front();
        }
        // Ignore write errors, because a closed terminal raises SIGHUP, which stops the demo.
        let _ = self.draw(contenders);
    }

    fn draw(&mut self, contenders: &[Contender]) -> io::Result<()> {
        let width = terminal::size().map_or(80, |(columns, _)| usize::from(columns)).max(20) - 1;
        let mut rows = vec![
            self.title.clone().attribute(Attribute::Bold),
            format!(
                "  {:<10} {:<16} {:>18} {:>6}",
                "contender", "state", "fencing token", "leases"
            )
            .dim(),
        ];
        rows.extend(contenders.iter().map(row));
        rows.extend(self.recent_lines.iter().map(|line| line.clone().stylize()));
        rows.resize(3 + contenders.len() + LOG_LINES, String::new().stylize());

        let mut out = io::stdout().lock();
        queue!(out, cursor::Hide)?;
        if self.drawn > 0 {
            queue!(out, cursor::MoveToPreviousLine(self.drawn))?;
        }
        for styled in &rows {
            // Truncate the row, because a wrapped line would break the cursor movement of the next redraw.
            let short: String = styled.content().chars().take(width).collect();
            let line = crossterm::style::StyledContent::new(*styled.style(), short);
            queue!(out, terminal::Clear(terminal::ClearType::CurrentLine))?;
            writeln!(out, "{line}")?;
        }
        queue!(out, cursor::Show)?;
        self.drawn = u16::try_from(rows.len()).unwrap_or(u16::MAX);
        out.flush()
    }
}

fn row(contender: &Contender) -> crossterm::style::StyledContent<String> {
    let (mark, what, token, color) = match contender.state {
        State::Starting => (" ", "starts", None, Color::DarkGrey),
        State::Waiting => (" ", "waits", None, Color::Reset),
        State::Holding(token) => (">", "HOLDS", Some(token), Color::Green),
        State::Paused(token) => (" ", "paused (SIGSTOP)", Some(token), Color::Yellow),
        State::Killed => (" ", "killed (-9)", None, Color::Red),
        State::Exited => (" ", "done", None, Color::DarkGrey),
    };
    let token = token.map_or(String::new(), |token| token.to_string());
    format!("{mark} {:<10} {what:<16} {token:>18} {:>6}", contender.name, contender.held)
        .with(color)
}
