//! A mock API with a fixed number of workers. Surplus requests wait in order of arrival. Like most real services, it
//! also completes a request whose client has left.

use super::ApiPlan;
use anyhow::Result;
use parking_lot::Mutex;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

pub const PREFIX: &str = "/api/";
pub const SALE_PATH: &str = "/api/sales";
pub const SEARCH_PATH: &str = "/api/search";

/// Stops when it is dropped.
pub struct Service {
    pub address: SocketAddr,
    workers: Arc<Workers>,
    _task: JoinSet<()>,
}

struct Workers {
    count: u32,
    /// Tokio's semaphore is first in, first out.
    idle: Semaphore,
    sale_time: Duration,
    search_time: Duration,
    usage: Mutex<Usage>,
}

#[derive(Default)]
struct Usage {
    /// One interval for each request. A timer that fires late does not count as busy time.
    busy: Vec<Range<Instant>>,
    requests: u32,
    peak_requests: u32,
}

impl Service {
    pub async fn start(plan: &ApiPlan) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let workers = Arc::new(Workers {
            count: plan.workers,
            idle: Semaphore::new(plan.workers as usize),
            sale_time: plan.sale_time,
            search_time: plan.search_time,
            usage: Mutex::default(),
        });
        let (shared, mut task) = (workers.clone(), JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(shared.clone().serve(stream));
            }
        });
        Ok(Service { address, workers, _task: task })
    }

    /// The share of the workers' time in `window` that they were busy.
    pub fn utilization(&self, window: &Range<Instant>) -> f64 {
        let overlap = |busy: &Range<Instant>| {
            busy.end.min(window.end).saturating_duration_since(busy.start.max(window.start))
        };
        let busy: Duration = self.workers.usage.lock().busy.iter().map(overlap).sum();
        busy.div_duration_f64((window.end - window.start) * self.workers.count)
    }

    /// The most requests that it has had at once, including those that waited for a worker.
    pub fn peak_requests(&self) -> u32 {
        self.workers.usage.lock().peak_requests
    }
}

impl Workers {
    async fn serve(self: Arc<Self>, stream: TcpStream) -> Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if stream.read_line(&mut head).await? == 0 {
                    return Ok(());
                }
            }
            let head = head.to_ascii_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            stream.read_exact(&mut vec![0; length.map_or(Ok(0), str::parse)?]).await?;
            let is_search = head.split(' ').nth(1) == Some(SEARCH_PATH);
            self.work(if is_search { self.search_time } else { self.sale_time }).await?;
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").await?;
        }
    }

    async fn work(&self, time: Duration) -> Result<()> {
        {
            let mut usage = self.usage.lock();
            usage.requests += 1;
            usage.peak_requests = usage.peak_requests.max(usage.requests);
        }
        let _worker = self.idle.acquire().await?;
        let began = Instant::now();
        self.usage.lock().busy.push(began..began + time);
        tokio::time::sleep(time).await;
        self.usage.lock().requests -= 1;
        Ok(())
    }
}
