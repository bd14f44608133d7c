//! A running proxy. The test plays both the player and the service, which is the proxy's first `--origin`.

use crate::process::access_token::authorizer::Authorizer;
use crate::process::access_token::eventually;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(1);

pub struct Rig {
    pub authorizer: Authorizer,
    /// The service's own URL.
    pub origin: String,
    pub address: String,
    pub secret: String,
    pub command: Command,
    connections: Receiver<TcpStream>,
    directory: tempfile::TempDir,
    child: Child,
}

impl Rig {
    pub fn without_agent() -> Self {
        Rig::without_agent_with(&[])
    }

    pub fn without_agent_with(flags: &[&str]) -> Self {
        Rig::start(Path::new("absent.sock"), Authorizer::start(None), flags)
    }

    pub fn start(socket: &Path, authorizer: Authorizer, flags: &[&str]) -> Self {
        let service = TcpListener::bind("127.0.0.1:0").unwrap();
        let origin = format!("http://{}", service.local_addr().unwrap());
        let (accepted, connections) = channel();
        std::thread::spawn(move || service.incoming().try_for_each(|stream| accepted.send(stream.unwrap())));
        let directory = tempfile::tempdir().unwrap();
        let log = File::create(directory.path().join("log")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_muster-agent"));
        command.args(["proxy", "--listen=127.0.0.1:0", "--url-file=url", "--url", &authorizer.url]);
        command.args(["--origin", &origin, "--socket"]).arg(socket).args(flags).current_dir(&directory);
        command.env("MUSTER_LOG", "trace").stdout(log.try_clone().unwrap()).stderr(log);
        let child = command.spawn().unwrap();
        let (address, secret) = read_url(&directory.path().join("url"));
        Rig { authorizer, origin, address, secret, command, connections, directory, child }
    }

    pub fn url_file(&self) -> PathBuf {
        self.directory.path().join("url")
    }

    pub fn restart(&mut self) {
        self.kill();
        fs::remove_file(self.url_file()).unwrap();
        self.child = self.command.spawn().unwrap();
        (self.address, self.secret) = read_url(&self.url_file());
    }

    fn kill(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }

    /// The service's URL as the player sees it.
    pub fn local(&self) -> String {
        format!("http://{}/{}-1", self.address, self.secret)
    }

    pub fn raw(&self, request: &str) -> Peer {
        Peer::new(TcpStream::connect(&self.address).unwrap()).send(request)
    }

    pub fn request(&self, method: &str, path: &str, headers: &str) -> Peer {
        let Rig { address, secret, .. } = self;
        self.raw(&format!("{method} /{secret}-1{path} HTTP/1.1\r\nHost: {address}\r\n{headers}\r\n"))
    }

    pub fn get(&self, path: &str) -> Peer {
        self.request("GET", path, "")
    }

    pub fn post(&self, body: &str) -> Peer {
        self.request("POST", "/pay", &format!("Content-Length: {}\r\n", body.len())).send(body)
    }

    /// The next connection to the service, and its first request.
    pub fn accept(&self) -> (Peer, Message) {
        let mut service = Peer::new(self.connections.recv_timeout(TIMEOUT).unwrap());
        let request = service.message();
        (service, request)
    }

    /// Responds to the request on the next connection, closes it, and returns the request.
    pub fn serve(&self, response: &str) -> Message {
        let (service, request) = self.accept();
        service.send(response);
        request
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        self.kill();
        let log = fs::read_to_string(self.directory.path().join("log")).unwrap();
        eprintln!("{log}");
        let leaks = log.contains(&self.secret) || log.contains("xxxx");
        assert!(std::thread::panicking() || !leaks, "the secret or a token is in the log");
    }
}

fn read_url(file: &Path) -> (String, String) {
    let line = eventually(|| fs::read_to_string(file).ok());
    let (address, secret) = line.strip_prefix("http://").unwrap().trim_end().split_once('/').unwrap();
    (address.to_owned(), secret.to_owned())
}

/// One end of a connection.
pub struct Peer(pub BufReader<TcpStream>);

impl Peer {
    fn new(stream: TcpStream) -> Self {
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Peer(BufReader::new(stream))
    }

    /// The proxy may close the connection before it has read everything.
    pub fn send(mut self, text: &str) -> Self {
        let _ = self.0.get_mut().write_all(text.as_bytes());
        self
    }

    pub fn line(&mut self) -> String {
        (&mut self.0).lines().next().expect("the connection was closed").unwrap()
    }

    /// Reads a head, and up to `Content-Length` bytes.
    pub fn message(&mut self) -> Message {
        let head = std::iter::repeat_with(|| self.line()).take_while(|line| !line.is_empty()).collect();
        let mut message = Message { head, body: String::new() };
        let length = message.header("Content-Length").parse().unwrap_or(0);
        (&mut self.0).take(length).read_to_string(&mut message.body).unwrap();
        message
    }

    pub fn rest(self) -> io::Result<String> {
        io::read_to_string(self.0)
    }
}

pub struct Message {
    pub head: Vec<String>,
    pub body: String,
}

impl Message {
    /// Empty if the header is missing.
    pub fn header(&self, name: &str) -> &str {
        self.head.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default()
    }

    /// The status and `Muster-Reason`.
    pub fn outcome(&self) -> (u16, &str) {
        (self.head[0].split(' ').nth(1).unwrap().parse().unwrap(), self.header("Muster-Reason"))
    }
}
