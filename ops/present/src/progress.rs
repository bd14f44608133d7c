//! Shows the progress of a long-running command on stderr: a bar on a TTY, and lines of text otherwise.

use crate::output::Format;
use events::ids::LogIndex;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::{IsTerminal as _, Write as _};

/// A command's progress through its input files, in bytes.
pub struct Progress {
    bar: ProgressBar,
    /// Bytes of earlier passes over the files.
    passed: u64,
    /// Set when printing lines instead of a bar: the total size in bytes, and the next percentage to report.
    lines: Option<(u64, u64)>,
}

impl Progress {
    /// As [`Progress::new`], for a count instead of bytes.
    pub fn counting(format: Format, asked: bool, total: u64) -> Self {
        let progress = Progress::new(format, asked, total);
        match ProgressStyle::with_template("{bar:40} {human_pos}/{human_len} {eta} {msg}") {
            Ok(style) => progress.bar.set_style(style),
            Err(_) => progress.bar.tick(),
        }
        progress
    }

    /// Shows a bar on a TTY. If `asked` is set, also shows progress with `--json`, and prints lines if there is no TTY.
    pub fn new(format: Format, asked: bool, bytes: u64) -> Self {
        let terminal = std::io::stderr().is_terminal();
        if !terminal || (format == Format::Json && !asked) {
            let lines = (asked && !terminal).then_some((bytes, 0));
            return Progress { bar: ProgressBar::hidden(), passed: 0, lines };
        }
        let bar = ProgressBar::new(bytes);
        let style = ProgressStyle::with_template("{bar:40} {bytes}/{total_bytes} {eta} {msg}");
        let bar = match style {
            Ok(style) => bar.with_style(style),
            Err(_) => bar,
        };
        Progress { bar, passed: 0, lines: None }
    }

    /// The number of bytes read, and the entry that was reached.
    pub fn read(&mut self, bytes: u64, index: LogIndex) {
        self.at(bytes, || format!("read, log index {index}"));
    }

    /// Records that one of several passes over the files has finished, after reading `bytes`.
    pub fn pass_done(&mut self, bytes: u64) {
        self.passed += bytes;
        self.bar.set_position(self.passed);
    }

    /// Sets the progress; `what` describes it.
    pub fn at(&mut self, done: u64, what: impl FnOnce() -> String) {
        let done = self.passed + done;
        if !self.bar.is_finished() {
            self.bar.set_position(done);
        }
        let Some((total, next)) = &mut self.lines else { return };
        let percent = (done * 100).checked_div(*total).unwrap_or(100);
        if percent >= *next {
            *next = percent + 10;
            // Ignore write errors, so that the command continues if stderr is closed.
            let _ = writeln!(std::io::stderr(), "{percent} % {}", what());
        }
    }

    /// Clears the bar before the command prints its output to the same TTY.
    pub fn make_way(&self) {
        if std::io::stdout().is_terminal() {
            self.bar.finish_and_clear();
        }
    }

    pub fn end(&self) {
        self.bar.finish_and_clear();
    }
}
