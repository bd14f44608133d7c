//! One heartbeat, followed from the terminal to its verdict: the agent's own span in its file, the nodes' spans at a
//! real OTLP collector.

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span, TracesData};
use ops_demo::service::{AuthorizerProcess, Identity, Site};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

const PATIENCE: Duration = Duration::from_mins(1);
/// Span names with their parents. Each span is a child of an earlier one.
const WHOLE_WAY: [(&str, &str); 7] = [
    ("heartbeat", ""),
    ("message", "heartbeat"),
    ("admission", "message"),
    ("proposal", "message"),
    ("commit", "proposal"),
    ("apply", "commit"),
    ("verdict", "message"),
];

#[test]
fn one_heartbeat_is_one_trace_from_the_agent_to_its_verdict() {
    let dir = tempfile::tempdir().unwrap();
    let collector = Collector::start();
    let mut cluster =
        crate::development_cluster::up_with(dir.path(), &["--otlp", collector.endpoint.as_str()]);
    let mut traces = Traces::default();
    let deadline = Instant::now() + PATIENCE;
    let whole = loop {
        assert!(Instant::now() < deadline, "no trace became whole; names seen: {:?}", traces.names());
        if let Ok(spans) = collector.received.recv_timeout(Duration::from_millis(100)) {
            traces.take(spans);
        }
        if let Some(whole) = traces.whole(&spans_of_agents(dir.path())) {
            break whole;
        }
    };
    cluster.kill().unwrap();
    cluster.wait().unwrap();
    eprintln!("{}", picture(&whole));
    for (name, parent) in WHOLE_WAY.iter().skip(1) {
        assert_eq!(whole[*name].span.parent_span_id, whole[*parent].span.span_id, "{name} below {parent}");
    }
    assert_eq!(whole["heartbeat"].service, "muster-agent");
    assert!(whole.iter().skip(1).all(|(name, of)| *name == "heartbeat" || of.service == "muster-node"));
    let (agent, verdict) = (&whole["heartbeat"].span, &whole["verdict"].span);
    assert!(agent.start_time_unix_nano <= whole["message"].span.start_time_unix_nano);
    assert!(verdict.start_time_unix_nano <= agent.end_time_unix_nano, "the answer ends the agent's span");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_activation_and_session_name_their_causes_and_every_trace_names_a_device() {
    let collector = tokio::task::block_in_place(Collector::start);
    let telemetry = format!("\n[telemetry]\notlp_endpoint = {:?}\n", collector.endpoint);
    let mut staged = tests::staged_with(&tests::programs(), 4).await;
    let (dir, stage) = (staged.dir.path(), &mut staged.stage);
    for node in 1..=3 {
        stage.cluster.kill(node).unwrap();
        let file = dir.join(format!("cluster/nodes/{node}/node.toml"));
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &telemetry).unwrap();
    }
    stage.cluster.launch().await.unwrap();
    let settings = format!("apps = ['other']{telemetry}");
    let authorizer = AuthorizerProcess::start(
        &tests::muster(),
        &stage.cluster.authorizer_context(),
        &dir.join("edge"),
        &settings,
    )
    .await
    .unwrap();
    let mut player = Site::new(&authorizer.url())
        .unwrap()
        .player(Identity::Simulated(stage.crowd.socket(0)), [198, 18, 0, 1].into());
    assert!(!player.renew().await.unwrap().is_ok());
    let home = &stage.agents[0].0;
    home.activate(&stage.codes[1]).await.unwrap_err();

    let missing = vec![
        vec![("device", home.device.to_string()), ("outcome", "refused".into()), ("code", "used".into())],
        vec![("device", stage.devices().last().unwrap().to_string()), ("reason", "app_not_allowed".into())],
    ];
    expect_spans(collector, missing);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_spans_of_a_stolen_terminal_and_of_one_revoked_while_off_name_the_cause() {
    let collector = tokio::task::block_in_place(Collector::start);
    let mut staged = tests::staged_on(1, &tests::programs(), 4).await;
    let (dir, stage) = (staged.dir.path(), &mut staged.stage);
    stage.cluster.kill(1).unwrap();
    let file = stage.cluster.config(1);
    let telemetry = format!("\n[telemetry]\notlp_endpoint = {:?}\n", collector.endpoint);
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &telemetry).unwrap();
    stage.cluster.launch().await.unwrap();
    let run = |line: String| {
        let flags = ["--reason", "test", "--context", "context.json"];
        crate::support::muster_json(dir, &Vec::from_iter(line.split(' ').chain(flags)))
    };
    let licenses = stage.cluster.api.get::<serde_json::Value>("/v2/licenses").await.unwrap();

    // The first two boxes are reset to factory settings, and the first has lost its license.
    let cases = [
        ("mark-stolen", ["activation", "refused", "stolen"]),
        ("mark-stolen", ["activation", "granted", "stolen"]),
        ("revoke", ["resume", "granted", "revoked"]),
    ];
    let mut wanted = Vec::new();
    for ((home, agent), (command, [kind, outcome, reason])) in stage.agents.iter_mut().zip(cases) {
        let device = home.device.to_string();
        agent.stop().await.unwrap();
        if outcome == "refused" {
            let own =
                licenses["licenses"].as_array().unwrap().iter().find(|it| it["device"] == device).unwrap();
            run(format!("license detach {}", own["license"].as_str().unwrap()));
        }
        run(format!("device {command} {device}"));
        if kind == "activation" {
            let state = home.config().with_file_name("state");
            std::fs::remove_dir_all(&state).unwrap();
            ops_present::dirs::create_dir(&state).unwrap();
            ops_present::dirs::close_dir(&state).unwrap();
        }
        *agent = home.run().unwrap();
        let attributes =
            [("device", device.as_str()), ("kind", kind), ("outcome", outcome), ("reason", reason)];
        wanted.push(Vec::from(attributes.map(|(name, value)| (name, value.to_owned()))));
    }
    expect_spans(collector, wanted);
}

/// Waits for a span with each of these sets of attributes. Every trace must name a device and an outcome.
fn expect_spans(collector: Collector, mut missing: Vec<Vec<(&str, String)>>) {
    tokio::task::block_in_place(move || {
        let deadline = Instant::now() + PATIENCE;
        while !missing.is_empty() {
            let spans = collector
                .received
                .recv_timeout(deadline - Instant::now())
                .unwrap_or_else(|_| panic!("{missing:?}"));
            for ServiceSpan { span, .. } in told(spans) {
                let value = |key: &str| {
                    span.attributes.iter().find(|it| it.key == key).map(|it| text(it.value.as_ref()))
                };
                assert!(
                    !span.parent_span_id.is_empty() || value("device").and(value("outcome")).is_some(),
                    "{}",
                    span.name
                );
                missing.retain(|wanted| wanted.iter().any(|(key, text)| value(key).as_ref() != Some(text)));
            }
        }
        drop(collector);
    });
}

/// A span and the service that emitted it.
#[derive(Clone)]
struct ServiceSpan {
    service: String,
    span: Span,
}

/// Spans of every trace, as they came.
#[derive(Default)]
struct Traces(BTreeMap<Vec<u8>, Vec<ServiceSpan>>);

impl Traces {
    fn take(&mut self, spans: Vec<ResourceSpans>) {
        for told in told(spans) {
            self.0.entry(told.span.trace_id.clone()).or_default().push(told);
        }
    }

    /// The first complete path that starts at an agent's span. A heartbeat that was sent or proposed twice has the
    /// spans of both attempts in one trace.
    fn whole(&self, agents: &[ServiceSpan]) -> Option<BTreeMap<String, ServiceSpan>> {
        agents.iter().filter(|told| told.span.name == "heartbeat").find_map(|told| {
            let trace = self.0.get(&told.span.trace_id)?;
            let is_its = |of: &&ServiceSpan| of.span.parent_span_id == told.span.span_id;
            let messages = trace.iter().filter(|of| of.span.name == "message").filter(is_its);
            messages.cloned().find_map(|message| whole_way(trace, told, message))
        })
    }

    fn names(&self) -> Vec<Vec<&String>> {
        self.0.values().map(|trace| trace.iter().map(|told| &told.span.name).collect()).collect()
    }
}

/// The path of one message, if every step has a span under the expected parent.
fn whole_way(
    trace: &[ServiceSpan],
    heartbeat: &ServiceSpan,
    message: ServiceSpan,
) -> Option<BTreeMap<String, ServiceSpan>> {
    let mut way =
        BTreeMap::from([("heartbeat".to_owned(), heartbeat.clone()), ("message".to_owned(), message)]);
    for (name, parent) in &WHOLE_WAY[2..] {
        let above = way.get(*parent)?.span.span_id.clone();
        let mut below = trace.iter().filter(|of| of.span.name == *name && of.span.parent_span_id == above);
        // If the message was proposed again, use the last attempt.
        way.insert((*name).to_owned(), below.next_back()?.clone());
    }
    Some(way)
}

fn told(spans: Vec<ResourceSpans>) -> impl Iterator<Item = ServiceSpan> {
    spans.into_iter().flat_map(|of| {
        let service = of.resource.iter().flat_map(|resource| &resource.attributes);
        let service = service.filter(|attribute| attribute.key == "service.name");
        let service: String = service.map(|attribute| text(attribute.value.as_ref())).collect();
        let spans = of.scope_spans.into_iter().flat_map(|scope| scope.spans);
        spans.map(move |span| ServiceSpan { service: service.clone(), span })
    })
}

fn text(value: Option<&opentelemetry_proto::tonic::common::v1::AnyValue>) -> String {
    use opentelemetry_proto::tonic::common::v1::any_value::Value;
    match value.and_then(|value| value.value.as_ref()) {
        Some(Value::StringValue(text)) => text.clone(),
        other => panic!("not a text: {other:?}"),
    }
}

/// Parses the agents' span files as OTLP types. The last line may be incomplete.
fn spans_of_agents(dir: &Path) -> Vec<ServiceSpan> {
    let terminals = std::fs::read_dir(dir.join("run/terminals")).unwrap();
    let files = terminals.map(|terminal| terminal.unwrap().path().join("spans.jsonl"));
    let texts = files.filter_map(|file| std::fs::read_to_string(file).ok());
    let lines: Vec<String> =
        texts.flat_map(|text| text.split_inclusive('\n').map(str::to_owned).collect::<Vec<_>>()).collect();
    let whole = lines.iter().filter(|line| line.ends_with('\n'));
    whole.flat_map(|line| told(serde_json::from_str::<TracesData>(line).unwrap().resource_spans)).collect()
}

/// Renders a trace as text.
fn picture(trace: &BTreeMap<String, ServiceSpan>) -> String {
    let began = trace["heartbeat"].span.start_time_unix_nano;
    let millis = |nanos: u64| nanos.saturating_sub(began) as f64 / 1e6;
    let depth = |mut name: &str| {
        let mut depth = 0;
        while let Some((_, parent)) = WHOLE_WAY.iter().find(|(known, _)| *known == name) {
            (name, depth) = (parent, depth + 1);
        }
        depth
    };
    let mut lines = vec![format!("trace {}", hex(&trace["heartbeat"].span.trace_id))];
    for (name, _) in WHOLE_WAY {
        let ServiceSpan { service, span } = &trace[name];
        let name = format!("{:indent$}{name}", "", indent = 2 * depth(name));
        let (from, to) = (millis(span.start_time_unix_nano), millis(span.end_time_unix_nano));
        lines.push(format!("{name:<16} {service:<14} {from:>8.2} to {to:>8.2} ms"));
    }
    lines.join("\n")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// An OTLP collector over gRPC on a thread of its own.
struct Collector {
    endpoint: String,
    received: mpsc::Receiver<Vec<ResourceSpans>>,
    _runtime: tokio::runtime::Runtime,
}

struct TraceReceiver(mpsc::Sender<Vec<ResourceSpans>>);

#[tonic::async_trait]
impl TraceService for TraceReceiver {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        // The receiver is gone once the test has ended.
        let _ = self.0.send(request.into_inner().resource_spans);
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    fn start() -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (sender, received) = mpsc::channel();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let service = TraceServiceServer::new(TraceReceiver(sender));
        let server = tonic::transport::Server::builder().add_service(service);
        runtime.spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        Collector { endpoint, received, _runtime: runtime }
    }
}
