//! Accesses a board through a remote shell, over SSH or any other lossless link. The board needs only `sh`, `dd`, `od`
//! and a few other commands that every BusyBox has.
//!
//! Invariants:
//! - The board receives only the data of its own unit. The data is sent on standard input, so it never appears in a
//!   process list.
//! - One shell serves the whole unit, so the components and the fuses belong to the same board.
//! - A response is treated only as data, and is bounded in size and time. After a violation, the shell is not used
//!   again.

use super::OtpMemoryError;
use super::host::{FUSE_WORD_BYTES, Host};
use crate::files::{FileError, io_error};
use events::identity::otp::SLOT_BYTES;
use std::cell::RefCell;
use std::fmt::Write as _;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStderr, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// Long enough for an operator to type the `ssh` password.
const ANSWER_WITHIN: Duration = Duration::from_mins(1);
/// The limit on a board's total output while one unit is provisioned.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
const MESSAGES_MAX: usize = 40;
const MESSAGE_WITHIN: Duration = Duration::from_millis(200);
const SHOWN_CHARS_MAX: usize = 300;
/// The exit code by which a command says that its file does not exist.
const NOT_FOUND: &str = "44";

type ShellLine = Zeroizing<String>;

/// A shell on a board. Paths may have a `*`, if exactly one file matches.
#[derive(Debug)]
pub struct Board {
    /// None after the link failed.
    shell: RefCell<Option<Shell>>,
}

#[derive(Debug)]
struct Shell {
    link: Child,
    input: Sender<ShellLine>,
    output: Receiver<ShellLine>,
    /// The lines of the link's standard error.
    messages: Receiver<String>,
}

impl Board {
    /// Runs `command`, such as `ssh root@192.168.7.2 sh`, which must pass its standard input to a shell on the board.
    pub fn connect(command: &str) -> io::Result<Self> {
        let mut link = Command::new("sh");
        link.args(["-c", command]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut link = link.spawn()?;
        let (errors, (sender, messages)) =
            (link.stderr.take().ok_or(ErrorKind::BrokenPipe)?, mpsc::channel());
        std::thread::spawn(move || show_messages(errors, &sender));
        let (mut stdin, said) = link.stdin.take().zip(link.stdout.take()).ok_or(ErrorKind::BrokenPipe)?;
        // A board that stops reading must not block the caller beyond its time limit.
        let (input, commands) = mpsc::channel::<ShellLine>();
        std::thread::spawn(move || commands.iter().try_for_each(|line| stdin.write_all(line.as_bytes())));
        let (lines, output) = mpsc::channel();
        std::thread::spawn(move || pass_lines(said, &lines));
        let board = Board { shell: RefCell::new(Some(Shell { link, input, output, messages })) };
        // Before any fuse is written, check that these commands exist and preserve every byte.
        let probe = [0, 10, 13, 37, 39, 92, 128, 255];
        let copied =
            format!("printf '{}' | dd ibs=1 obs=4 conv=notrunc 2>/dev/null | od -v -b", *octal(&probe));
        match board.run(&copied).and_then(|dump| bytes_of(&dump)) {
            Ok(bytes) if *bytes == probe => Ok(board),
            Err(lost) if board.shell.borrow().is_none() => Err(lost),
            _ => Err(io::Error::other("it needs `printf`, `od`, and a `dd` that supports ibs, obs and conv")),
        }
    }

    /// The standard output of a command. Its standard error is shown only if it fails.
    pub fn output_of(&self, command: &str) -> io::Result<String> {
        // Bash would ignore the command's `set -e` on the left of `||`.
        let command = format!(
            "exec 3>&1; said=$( ( {command} ) 2>&1 >&3 ); [ $? = 0 ] || {{ echo \"$said\" | tail -n 3; exit 1; }}; echo"
        );
        Ok(self.run(&command)?.iter().map(|line| format!("{}\n", **line)).collect())
    }

    /// Runs `command` with `input` as its standard input. The input appears in no process list.
    pub fn pipe(&self, input: &[u8], command: &str) -> io::Result<()> {
        self.run(&Zeroizing::new(format!("printf '{}' | ( {command} )", *octal(input)))).map(drop)
    }

    /// Runs `command` with the one file that matches `file` as `$1`.
    fn run_on(&self, file: &Path, command: &str) -> io::Result<Vec<ShellLine>> {
        let pattern = quoted(file).replace('*', "'*'");
        let found = format!(
            "[ -e \"$1\" ] || exit {NOT_FOUND}; [ $# = 1 ] || {{ echo \"$# files match\"; exit 1; }}"
        );
        self.run(&Zeroizing::new(format!("set -- {pattern}; {found}; {command}")))
    }

    /// Returns the lines that a command printed. If it fails, they become the error message.
    fn run(&self, command: &str) -> io::Result<Vec<ShellLine>> {
        let mut shell =
            self.shell.take().ok_or_else(|| io::Error::other("the connection to the board was lost"))?;
        let (code, lines) = shell.run(command)?;
        self.shell.replace(Some(shell));
        match code.as_str() {
            "0" => Ok(lines),
            NOT_FOUND => Err(io::Error::new(ErrorKind::NotFound, "the board has no such file")),
            _ => {
                let said: Vec<_> = lines.iter().take(3).map(|line| printable(line)).collect();
                Err(io::Error::other(format!("the board reported: {}", said.join("; "))))
            }
        }
    }
}

impl Shell {
    /// The exit status and the output. Markers separate them from a login banner, a prompt and the echoed command.
    fn run(&mut self, command: &str) -> io::Result<(String, Vec<ShellLine>)> {
        let ended = || {
            let last = std::iter::from_fn(|| self.messages.recv_timeout(MESSAGE_WITHIN).ok()).last();
            let why = last.map(|why| format!(": {why}")).unwrap_or_default();
            io::Error::other(format!("the connection was closed{why}"))
        };
        let line = Zeroizing::new(format!(
            "echo muster-'begin'; ( {command} ) </dev/null 2>&1; echo \"muster-\"\"end $?\"\n"
        ));
        self.input.send(line).map_err(|_| ended())?;
        let (until, mut lines) = (Instant::now() + ANSWER_WITHIN, Vec::new());
        loop {
            let line = match self.output.recv_timeout(until.saturating_duration_since(Instant::now())) {
                Ok(line) => line,
                Err(RecvTimeoutError::Disconnected) => return Err(ended()),
                Err(RecvTimeoutError::Timeout) => {
                    let why = format!("the board did not answer within {} s", ANSWER_WITHIN.as_secs());
                    return Err(io::Error::new(ErrorKind::TimedOut, why));
                }
            };
            if let Some(code) = line.strip_prefix("muster-end ") {
                return Ok((code.to_owned(), lines));
            }
            if line.ends_with("muster-begin") { lines.clear() } else { lines.push(line) }
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = self.link.kill();
        let _ = self.link.wait();
    }
}

impl Host for Board {
    fn size(&self, file: &Path, end: usize) -> io::Result<usize> {
        let words = end.div_ceil(FUSE_WORD_BYTES);
        let counted = format!("dd if=\"$1\" bs={FUSE_WORD_BYTES} count={words} 2>/dev/null | wc -c");
        let told = "set -- \"$1\" $(ls -lnL \"$1\")";
        let said =
            self.run_on(file, &format!("{told}; if [ \"$6\" = 0 ]; then {counted}; else echo \"$6\"; fi"))?;
        said.first().and_then(|size| size.trim().parse().ok()).ok_or_else(unexpected)
    }

    fn read(&self, file: &Path, offset: usize, most: usize) -> io::Result<Zeroizing<Vec<u8>>> {
        let (skip, count) = (offset / FUSE_WORD_BYTES, most.div_ceil(FUSE_WORD_BYTES));
        let dd = format!("dd if=\"$1\" bs={FUSE_WORD_BYTES} skip={skip} count={count}");
        // A pipeline hides the failure of its first command, so run that command alone first.
        let readable = format!("said=$({dd} 2>&1 >/dev/null) || {{ echo \"$said\"; exit 1; }}");
        let mut bytes = bytes_of(&self.run_on(file, &format!("{readable}; {dd} 2>/dev/null | od -v -b"))?)?;
        bytes.truncate(most);
        Ok(bytes)
    }

    fn set(&self, attribute: &Path, value: &[u8]) -> io::Result<()> {
        self.run_on(attribute, &format!("printf '{}' >\"$1\"", *octal(value))).map(drop)
    }

    fn set_writable(&self, file: &Path, is_writable: bool) -> io::Result<bool> {
        let was_writable =
            self.run_on(file, "ls -lL \"$1\"")?.first().is_some_and(|line| line.get(2..3) == Some("w"));
        if was_writable != is_writable {
            self.run_on(file, if is_writable { "chmod u+w \"$1\"" } else { "chmod u-w \"$1\"" })?;
        }
        Ok(was_writable)
    }

    /// One command writes all words, so that a link failure cannot leave a partial record.
    fn burn(&self, file: &Path, offset: usize, bytes: &[u8]) -> Result<(), OtpMemoryError> {
        let seek = offset / FUSE_WORD_BYTES;
        let dd = format!("dd of=\"$1\" ibs=1 obs={FUSE_WORD_BYTES} seek={seek} conv=notrunc");
        let command = Zeroizing::new(format!("trap '' HUP; printf '{}' | {dd}", *octal(bytes)));
        let failed = |source| OtpMemoryError::Io { doing: "burn", path: file.to_owned(), source };
        self.run_on(file, &command).map(drop).map_err(failed)
    }

    fn names(&self, folder: &Path) -> io::Result<Vec<String>> {
        let names = self.run_on(folder, "ls -1 \"$1\"")?;
        Ok(names.iter().map(|name| printable(name)).collect())
    }

    /// The file is world-readable, because the agent's user must read it and it is useless without the fuses.
    fn store_record(&self, file: &Path, record: &[u8]) -> Result<(), FileError> {
        let write = format!("umask 022; printf '{}' >\"$1.new\"", *octal(record));
        let command = format!("set -- {}; {write} && sync && mv \"$1.new\" \"$1\" && sync", quoted(file));
        self.run(&command).map(drop).map_err(io_error("write", file))
    }

    fn stored_record(&self, file: &Path) -> Result<Zeroizing<Vec<u8>>, FileError> {
        self.read(file, 0, SLOT_BYTES).map_err(io_error("read", file))
    }
}

fn pass_lines(said: ChildStdout, lines: &Sender<ShellLine>) {
    for line in BufReader::new(said.take(OUTPUT_BYTES_MAX)).split(b'\n').map_while(Result::ok) {
        let line = Zeroizing::new(line);
        if lines.send(Zeroizing::new(String::from_utf8_lossy(&line).trim_end().to_owned())).is_err() {
            return;
        }
    }
}

/// Copies the link's standard error, such as a message of `ssh`, to ours. The board can write to it too.
fn show_messages(errors: ChildStderr, messages: &Sender<String>) {
    let mut errors = BufReader::new(errors);
    for line in (&mut errors).take(OUTPUT_BYTES_MAX).split(b'\n').map_while(Result::ok).take(MESSAGES_MAX) {
        let line = printable(&String::from_utf8_lossy(&line));
        let _ = writeln!(io::stderr(), "> {line}");
        let _ = messages.send(line);
    }
    let _ = io::copy(&mut errors, &mut io::sink());
}

/// A board's text as one short line, without control or invisible characters.
#[must_use]
pub fn printable(text: &str) -> String {
    let visible = |c: char| if c.is_control() || events::text::is_blank(c) { ' ' } else { c };
    String::from_iter(text.chars().take(SHOWN_CHARS_MAX).map(visible)).trim().to_owned()
}

/// Quotes a path as one shell word.
fn quoted(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', "'\\''"))
}

/// Encodes bytes as octal escapes for `printf`.
fn octal(bytes: &[u8]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(bytes.len() * 4));
    for byte in bytes {
        let _ = write!(text, "\\{byte:03o}");
    }
    text
}

/// Parses the output of `od -v -b`. Each line begins with its offset, which reveals missing or unrelated lines.
fn bytes_of(dump: &[ShellLine]) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(dump.len() * 16));
    for line in dump {
        let mut words = line.split_whitespace();
        if words.next().and_then(|offset| usize::from_str_radix(offset, 8).ok()) != Some(bytes.len()) {
            return Err(unexpected());
        }
        for word in words {
            bytes.push(u8::from_str_radix(word, 8).map_err(|_| unexpected())?);
        }
    }
    Ok(bytes)
}

/// The error does not quote the response, which may contain secrets.
fn unexpected() -> io::Error {
    io::Error::other("the board's output cannot be parsed: is something else writing to this shell?")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_login_banner_and_command_echo_are_not_mistaken_for_output() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("it's $(a) `name`");
        fs::write(&file, b"4f3c\0\n").unwrap();
        let board = Board::connect("echo Welcome; exec sh -v 2>&1").unwrap();
        assert_eq!(*board.read(&file, 0, 64).unwrap(), b"4f3c\0\n");
    }

    #[test]
    fn a_script_stops_at_its_first_failure_in_any_shell() {
        for shell in ["sh", "bash"] {
            assert!(Board::connect(shell).unwrap().output_of("set -e; false; true").is_err(), "{shell}");
        }
    }

    #[test]
    fn a_wildcard_must_match_exactly_one_file() {
        let dir = tempfile::tempdir().unwrap();
        let (board, any) = (Board::connect("sh").unwrap(), dir.path().join("mmc*"));
        assert_eq!(board.read(&any, 0, 4).unwrap_err().kind(), ErrorKind::NotFound);
        fs::write(dir.path().join("mmc1"), b"cid").unwrap();
        assert_eq!(*board.read(&any, 0, 4).unwrap(), b"cid");
        fs::write(dir.path().join("mmc2"), b"card").unwrap();
        assert!(board.read(&any, 0, 4).unwrap_err().to_string().contains("2 files match"));
    }

    #[test]
    fn a_file_that_cannot_be_read_is_an_error_and_not_empty() {
        let dir = tempfile::tempdir().unwrap();
        let refused = Board::connect("sh").unwrap().read(dir.path(), 0, 4).unwrap_err();
        assert!(refused.to_string().starts_with("the board reported: dd"), "{refused}");
    }

    #[test]
    fn a_connection_without_a_shell_or_a_required_command_is_rejected_at_once() {
        for (command, why) in
            [("true", "was closed"), ("yes", "was closed"), ("PATH=/nowhere /bin/sh", "it needs")]
        {
            let refused = Board::connect(command).unwrap_err();
            assert!(refused.to_string().contains(why), "{command}: {refused}");
        }
    }

    #[test]
    fn a_dump_with_a_missing_or_an_unexpected_line_is_rejected() {
        let read = |dump: &str| bytes_of(&Vec::from_iter(dump.lines().map(|line| line.to_owned().into())));
        assert_eq!(*read("0000000 001 377\n0000002").unwrap(), [1, 255]);
        assert!(read("0000020 001\n0000021").is_err());
        assert!(read("0000000 001\n[ 12.5] usb 1-1: new device\n0000001").is_err());
    }
}
