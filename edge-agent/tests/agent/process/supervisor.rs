//! The service manager is told that the agent is ready, alive and stopping.

use super::agent::Terminal;
use super::bus::Bus;
use tokio::net::UnixDatagram;

async fn heard(socket: &UnixDatagram) -> String {
    let mut bytes = [0; 256];
    let read = socket.recv(&mut bytes).await.unwrap();
    String::from_utf8_lossy(&bytes[..read]).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_service_manager_is_notified_of_ready_watchdog_and_stopping() {
    let bus = Bus::start(24).await;
    let terminal = Terminal::new(&bus, 24);
    let name = terminal.path("notify.sock");
    let socket = UnixDatagram::bind(&name).unwrap();
    let running =
        terminal.run_with(&[("NOTIFY_SOCKET", name.to_str().unwrap()), ("WATCHDOG_USEC", "200000")]);
    assert_eq!(heard(&socket).await, "READY=1");
    for _ in 0..3 {
        assert_eq!(heard(&socket).await, "WATCHDOG=1");
    }
    running.terminate().await;
    while heard(&socket).await != "STOPPING=1" {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_survives_sighup_and_reports_a_time_zone_that_has_no_file() {
    let bus = Bus::start(26).await;
    let terminal = Terminal::new(&bus, 26);
    let zone = [("TZ", "Pacific/Nowhere")];
    let mut running = terminal.run_logging(&zone);
    running.until("code-needed").await;
    running.signal("HUP").await;
    assert_eq!(terminal.command(&["status", "--running"]).await.status.code(), Some(0));
    running.terminate().await;
    terminal.logged("TZ=Pacific/Nowhere").await;
    for (zone, is_named) in
        [("Pacific/Nowhere", true), ("NZST-12NZDT,M9.5.0,M4.1.0/3", false), ("UTC", false)]
    {
        let report =
            String::from_utf8(terminal.command_with(&["doctor"], &[("TZ", zone)]).await.stdout).unwrap();
        assert_eq!(report.contains("TIME_ZONE_UNKNOWN"), is_named, "{report}");
    }
}

/// An image's health check depends on this distinction.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hung_agent_is_distinguished_from_a_running_and_a_stopped_one() {
    let bus = Bus::start(25).await;
    let terminal = Terminal::new(&bus, 25);
    assert_eq!(terminal.command(&["status", "--running"]).await.status.code(), Some(3));
    let mut running = terminal.run();
    running.until("code-needed").await;
    let alive = terminal.command(&["status", "--running"]).await;
    assert_eq!(alive.status.code(), Some(0), "{alive:?}");
    running.signal("STOP").await;
    assert_eq!(terminal.command(&["status", "--running"]).await.status.code(), Some(3));
    assert_eq!(
        terminal.command(&["status"]).await.status.code(),
        Some(0),
        "what lies on flash is shown all the same"
    );
    running.signal("CONT").await;
    running.terminate().await;
}
