//! What several replays need.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

use anyhow::{Result, anyhow, bail};
use cluster::{
    layout::{CONTROL_PLANE, Family},
    objects,
    scene::{Pod, Skipped},
    workload::{TCP_PORT, connects},
};
use serde_json::{Value, json};

use crate::{
    grade::Truth,
    trial::{CLIENT, SERVER, Trial, repeated},
};

/// The address of [`start_database`], from a range for documentation.
pub const DATABASE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(198, 51, 100, 10)), 5432);
/// The port of [`web_service`].
pub const WEB_PORT: u16 = 80;

pub fn truth<const N: usize>(
    causes: &'static [&'static str],
    hops: &'static [&'static str],
    objects: [String; N],
) -> Truth {
    Truth {
        causes,
        hops,
        objects: objects.into(),
    }
}

pub fn needs_ipv4(trial: &Trial) -> Result<()> {
    if trial.scene.cluster.layout.primary() != Family::V4 {
        bail!(Skipped("it needs IPv4"));
    }
    Ok(())
}

/// Starts the pod and the Service `server`, and a healthy client that calls the Service's address.
pub fn start_traffic(trial: &Trial) -> Result<Pod> {
    let (server, service) = trial.scene.server(SERVER)?;
    trial.connecting(CLIENT, service.tcp())?;
    Ok(server)
}

/// The Service `server`, with one port that leads to `target`.
pub fn web_service(target: u16) -> Value {
    let mut service = objects::service("server", "server");
    service["spec"]["ports"] =
        json!([{"name": "web", "protocol": "TCP", "port": WEB_PORT, "targetPort": target}]);
    service
}

/// As [`start_traffic`], but the Service's port differs from the pod's.
pub fn start_web_traffic(trial: &Trial) -> Result<()> {
    let mut server = objects::server("server", SERVER);
    server["spec"]["containers"][0]["ports"] = json!([{"containerPort": TCP_PORT}]);
    trial.scene.start([server])?;
    let service = trial.scene.service(&web_service(TCP_PORT), 1)?;
    trial
        .connecting(CLIENT, SocketAddr::new(service.0[0], WEB_PORT))
        .map(drop)
}

/// The pod `client`, which looks the name up for each call. It gives up before the resolver's last attempt.
pub fn client_by_name(name: &str, port: u16) -> Value {
    let call = connects(format!("{name}:{port}"), 1);
    let command = format!("timeout 7 {call} --timeout 1 || echo 'failed: no address in time'");
    objects::pod("client", CLIENT, &repeated(&command))
}

/// Starts a pod behind the Service `server`, and deletes the old one, as a rollout does.
pub fn roll_out(trial: &Trial, old: &Pod, mut new: Value) -> Result<Pod> {
    let scene = &trial.scene;
    new["metadata"]["labels"]["app"] = "server".into();
    let [new] = scene.start([new])?;
    scene
        .cluster
        .api
        .delete(&scene.path(&format!("/pods/{}", old.name)))?;
    Ok(new)
}

/// Accepts connections at [`DATABASE`] until the trial ends. The address is on the nodes' router, outside the cluster.
pub fn start_database(trial: &Trial) -> Result<()> {
    needs_ipv4(trial)?;
    let address = DATABASE.ip();
    trial.change(
        CONTROL_PLANE,
        &format!("ip address replace {address}/32 dev lo"),
        &format!("ip address flush dev lo to {address}/32"),
    )?;
    let listener = trial
        .machine(CONTROL_PLANE)
        .in_network(|| Ok(TcpListener::bind(DATABASE)?))?;
    listener.set_nonblocking(true)?;
    let (running, ended) = mpsc::channel::<()>();
    let server = thread::spawn(move || {
        while ended.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
            while listener.accept().is_ok() {}
        }
    });
    trial.later(move |_| {
        drop(running);
        server.join().map_err(|_| anyhow!("the database panicked"))
    });
    Ok(())
}
