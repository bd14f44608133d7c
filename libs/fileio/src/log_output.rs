//! The standard streams of a service, which must keep running if their reader blocks.
//!
//! Writes go straight to the stream until [`start`] is called, so one-shot commands lose no output. After that, each write
//! is queued as one line, and a thread writes the queue. A full queue drops its oldest lines, so that the last lines before an exit
//! survive.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// The longest time for which a blocked reader delays an exit.
const FLUSH_WITHIN: Duration = Duration::from_secs(2);

pub static STDOUT: Stream = Stream::new(|line| io::stdout().write_all(line).and(io::stdout().flush()));
pub static STDERR: Stream = Stream::new(|line| io::stderr().write_all(line));

static OPTIONS: OnceLock<QueueOptions> = OnceLock::new();
static DROPPED_LINES: AtomicU64 = AtomicU64::new(0);

pub struct QueueOptions {
    /// The size limit of each stream's queue.
    pub bytes_max: usize,
    /// Logs how many lines were dropped. It is called when the reader has caught up.
    pub report_dropped: fn(u64),
}

/// Queues all further writes, including panic messages. The process must call [`flush`] before it exits.
pub fn start(options: QueueOptions) {
    let _ = OPTIONS.set(options);
    std::panic::set_hook(Box::new(|panic| {
        let (thread, trace) = (std::thread::current(), Backtrace::capture());
        let trace =
            if trace.status() == BacktraceStatus::Captured { trace.to_string() } else { String::new() };
        let message = format!("thread '{}' {panic}\n{trace}", thread.name().unwrap_or("<unnamed>"));
        let _ = (&STDERR).write_all(message.as_bytes());
        flush();
    }));
}

/// Whether [`start`] was called.
pub fn is_started() -> bool {
    OPTIONS.get().is_some()
}

/// Waits until the queued lines are written, but for at most two seconds.
pub fn flush() {
    let deadline = Instant::now() + FLUSH_WITHIN;
    for stream in [&STDOUT, &STDERR] {
        let time_left = deadline.saturating_duration_since(Instant::now());
        drop(stream.changed.wait_timeout_while(stream.queue(), time_left, |queue| queue.is_busy));
    }
}

/// The number of queued lines that were dropped, or could not be written.
pub fn dropped_lines() -> u64 {
    DROPPED_LINES.load(Ordering::Relaxed)
}

pub struct Stream {
    write_line: fn(&[u8]) -> io::Result<()>,
    has_thread: OnceLock<bool>,
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    unreported_drops: u64,
    /// Whether anything is queued or being written.
    is_busy: bool,
}

impl Stream {
    const fn new(write_line: fn(&[u8]) -> io::Result<()>) -> Self {
        let queue = Queue { lines: VecDeque::new(), bytes: 0, unreported_drops: 0, is_busy: false };
        Stream { write_line, has_thread: OnceLock::new(), queue: Mutex::new(queue), changed: Condvar::new() }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_queue(&self, options: &QueueOptions) {
        loop {
            let mut queue = self.queue();
            if let Some(line) = queue.lines.pop_front() {
                queue.bytes -= line.len();
                drop(queue);
                if (self.write_line)(&line).is_err() {
                    DROPPED_LINES.fetch_add(1, Ordering::Relaxed);
                }
            } else if queue.unreported_drops > 0 {
                let count = std::mem::take(&mut queue.unreported_drops);
                drop(queue);
                (options.report_dropped)(count);
            } else {
                queue.is_busy = false;
                self.changed.notify_all();
                drop(self.changed.wait(queue));
            }
        }
    }
}

impl Write for &'static Stream {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let stream = *self;
        let spawn = |options: &'static QueueOptions| {
            std::thread::Builder::new().spawn(move || stream.write_queue(options)).is_ok()
        };
        let Some(options) = OPTIONS.get().filter(|options| *stream.has_thread.get_or_init(|| spawn(options)))
        else {
            return (stream.write_line)(line).map(|()| line.len());
        };
        let mut queue = stream.queue();
        while queue.bytes + line.len() > options.bytes_max
            && let Some(oldest) = queue.lines.pop_front()
        {
            queue.bytes -= oldest.len();
            queue.unreported_drops += 1;
            DROPPED_LINES.fetch_add(1, Ordering::Relaxed);
        }
        queue.lines.push_back(line.to_vec());
        queue.bytes += line.len();
        queue.is_busy = true;
        stream.changed.notify_all();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
