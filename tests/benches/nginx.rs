//! nginx, saturated by wrk over keep-alive connections.

use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;
use tests::bench::Spread;
use tests::bench::side::Side;
use tests::bench::table::Table;
use tests::memory::processor_time;
use tests::netns::Pod;
use tests::process::Reaped;
use tests::{Family, Lab, eventually, http, unpacked};

use crate::driver::{Bench, kernel};
use crate::watcher::{Watcher, compare};

/// No round starts after this time.
const DURATION: Duration = Duration::from_secs(280);
/// Of one run. wrk takes up to 0.1 s more to stop.
const TIME: Duration = Duration::from_millis(250);
const PAGE: [u8; 1024] = [b'x'; 1024];
/// One process without an access log. The rest is nginx's default, so a connection lasts for 1,000 requests.
const SETTINGS: &str = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http {
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    server { listen 80; root .; }
}";
const WATCHERS: [Watcher; 4] = [
    Watcher::Nobody,
    Watcher::Tracer,
    Watcher::Baseline,
    Watcher::Tcpdump("tcp port 80"),
];

struct Run {
    requests_per_second: f64,
    /// The share of its CPU that nginx used. Near 1 if it is saturated.
    busy: f64,
}

/// nginx in the hub's namespace, and wrk in the client's.
struct Nginx<'a> {
    client: &'a Pod,
    address: SocketAddr,
    server: Reaped,
    _folder: TempDir,
}

impl<'a> Nginx<'a> {
    fn start(lab: &Lab, client: &'a Pod) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("nginx.conf"), SETTINGS)?;
        fs::write(folder.path().join("page"), PAGE)?;
        let cached = unpacked::folder("real-programs").map(|root| root.join("usr/sbin/nginx"));
        let program = cached.filter(|path| path.is_file());
        let mut nginx = Command::new(program.unwrap_or_else(|| "nginx".into()));
        nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]);
        nginx.arg(folder.path()).stdin(Stdio::null());
        let server = lab.hub.run(|| Side::Server.run(|| nginx.spawn()));
        let server = Reaped(server.context("cannot run nginx")?);
        let address = SocketAddr::new(client.hub(Family::V4), 80);
        let answer = eventually(Duration::from_secs(10), || {
            client.netns.run(|| http::tcp(address, "GET", "/page"))
        });
        ensure!(answer.bytes == PAGE, "nginx answers {answer:?}");
        Ok(Self {
            client,
            address,
            server,
            _folder: folder,
        })
    }

    /// Each run opens new connections, because tracer does less for those that are older than its programs.
    fn run(&self) -> Result<Run> {
        let mut wrk = Command::new("wrk");
        wrk.args(["--threads", "1", "--connections", "64", "--duration", "2s"])
            .arg(format!("http://{}/page", self.address))
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        let wrk = self.client.netns.run(|| Side::Client.run(|| wrk.spawn()));
        let mut wrk = Reaped(wrk.context("cannot run wrk")?);
        let (begun, before) = (Instant::now(), processor_time(self.server.0.id()));
        sleep(TIME);
        let busy = (processor_time(self.server.0.id()) - before) / begun.elapsed().as_secs_f64();
        // The shortest duration of wrk is a second, but it also reports when it is interrupted.
        wrk.signal(Signal::INT);
        let output = std::io::read_to_string(wrk.0.stdout.take().context("stdout is piped")?)?;
        ensure!(
            !output.contains("Socket errors") && !output.contains("Non-2xx"),
            "requests have failed:\n{output}"
        );
        let rate = (output.lines())
            .find_map(|line| line.strip_prefix("Requests/sec:")?.trim().parse().ok());
        Ok(Run {
            requests_per_second: rate.with_context(|| format!("wrk reports no rate:\n{output}"))?,
            busy,
        })
    }
}

pub fn run(bench: &Bench) -> Result<()> {
    let rounds = bench.rounds_for(DURATION);
    let lab = Lab::new();
    let client = lab.pod("client", 1, 1);
    let nginx = Nginx::start(&lab, &client)?;
    let results = compare(bench, &lab, &WATCHERS, rounds, || nginx.run())?;

    let (mut table, mut rows) = (Table::default(), Vec::new());
    let count = results[0].1.with.len();
    for (watcher, pairs) in &results {
        let requests = pairs.compare(|run| run.requests_per_second);
        let busy = Spread::of(pairs.with.iter().map(|run| run.busy));
        let row = table.row("tool", watcher.name());
        row.number("requests/s", requests.rate.median)
            .number("nginx's CPU, %", 100.0 * busy.median)
            .cell("ratio", requests.ratio.with_confidence());
        rows.push(json!({
            "watcher": watcher.name(), "requests_per_second": requests.rate, "nginx_busy": busy,
            "ratio": requests.ratio,
        }));
    }
    table.note(format!("{count} pairs of runs"));
    let json = json!({"kernel": kernel(), "pairs": count, "rows": rows});
    bench.print(&json, &table)
}
