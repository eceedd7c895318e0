//! The plugin works wherever the real kubectl does, and refuses the servers that kubectl refuses.

use std::fs;

use base64::{Engine as _, prelude::BASE64_STANDARD, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::{
    cluster::{Ended, with_nodes},
    standin::{
        Seen, Standin, kubectl,
        tls::{NEW_KEY, openssl},
    },
};

/// Who sends the plugin's requests.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Plugin,
    /// kubectl runs the commands in pods.
    Both,
    Kubectl,
    Refused,
}

/// It changes the server, and the entries `cluster` and `user` of the kubeconfig.
type SetUp = fn(&Standin, &mut Value, &mut Value);

const SET_UPS: [(&str, Outcome, SetUp); 16] = [
    ("a token", Outcome::Plugin, |_, _, _| {}),
    (
        "a firewall that wants the usual headers",
        Outcome::Plugin,
        |server, _, _| {
            server.gateway(|seen| {
                let has = |name| seen.headers.contains_key(name);
                (!has("user-agent") || !has("accept") && !has("upgrade"))
                    .then(|| (403, "Forbidden".into()))
            });
        },
    ),
    (
        "Base64 with line breaks, and empty fields",
        Outcome::Plugin,
        |server, cluster, user| {
            let mut data = BASE64_STANDARD.encode(fs::read(server.path("tls.crt")).unwrap());
            data.insert(76, '\n');
            *cluster =
                json!({"server": cluster["server"], "certificate-authority-data": data + "\n"});
            user["client-certificate-data"] = "".into();
            user["client-key-data"] = "".into();
        },
    ),
    (
        "a damaged certificate among the trusted ones",
        Outcome::Kubectl,
        |server, _, _| {
            let good = fs::read_to_string(server.path("tls.crt")).unwrap();
            server.write(
                "tls.crt",
                &(good + "-----BEGIN CERTIFICATE-----\n?\n-----END CERTIFICATE-----\n"),
            );
        },
    ),
    (
        "a client certificate of X.509 v1, as in MicroK8s",
        Outcome::Kubectl,
        |server, _, user| {
            let request = format!("req -subj /CN=jane {NEW_KEY} -keyout jane.key");
            let run = |words: &str| openssl(&server.path(""), words);
            // OpenSSL needs the flag from 3.2 on, and does not know it before.
            assert!(
                run(&format!(
                    "{request} -x509v1 -config /dev/null -out jane.crt"
                )) || run(&format!("{request} -out jane.csr"))
                    && run("x509 -req -in jane.csr -key jane.key -out jane.crt")
            );
            *user = json!({"client-certificate": "jane.crt", "client-key": "jane.key"});
            server.gate(|seen, _| (!seen.has_certificate).then_some(401));
        },
    ),
    (
        "a CA as the server's certificate, as in Teleport",
        Outcome::Kubectl,
        |server, _, _| serve_ca(server),
    ),
    (
        "the same with a path in the URL, as in Rancher",
        Outcome::Kubectl,
        |server, cluster, _| {
            serve_ca(server);
            cluster["server"] = format!("https://{}/k8s/clusters/c-1", server.address).into();
            server.gateway(|seen| {
                (!seen.line.contains(" /k8s/clusters/c-1/api")).then(|| (404, String::new()))
            });
        },
    ),
    (
        "the server's certificate is trusted without its CA",
        Outcome::Kubectl,
        |server, _, _| {
            make_ca(server);
            server.serve_certificate("-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE");
        },
    ),
    (
        "an OIDC token that has expired",
        Outcome::Kubectl,
        expired_oidc_token,
    ),
    (
        "a gateway that refuses WebSockets",
        Outcome::Both,
        |server, _, _| refuse_websockets(server),
    ),
    (
        "a gateway that removes their header",
        Outcome::Both,
        |server, _, _| {
            let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": "Upgrade request required"});
            server.gateway(move |seen| is_websocket(seen).then(|| (400, status.to_string())));
        },
    ),
    (
        "a role with only create on pods/exec",
        Outcome::Both,
        |server, _, _| {
            server.state().exec_verbs = Some(&["create"]);
        },
    ),
    (
        "a server of another CA",
        Outcome::Refused,
        |server, cluster, _| {
            make_ca(server);
            cluster["certificate-authority"] = "ca.crt".into();
        },
    ),
    (
        "another self-signed certificate with the same name",
        Outcome::Refused,
        |server, cluster, _| {
            serve_ca(server);
            fs::rename(server.path("tls.crt"), server.path("old.crt")).unwrap();
            serve_ca(server);
            cluster["certificate-authority"] = "old.crt".into();
        },
    ),
    (
        "a trusted certificate for another name",
        Outcome::Refused,
        |server, cluster, _| {
            serve_ca(server);
            cluster["tls-server-name"] = "other.test".into();
        },
    ),
    (
        "no trusted certificate",
        Outcome::Refused,
        |_, cluster, _| {
            *cluster = json!({"server": cluster["server"], "certificate-authority-data": ""});
        },
    ),
];

fn make_ca(server: &Standin) {
    let words = format!("req -x509 -subj /CN=ca {NEW_KEY} -keyout ca.key -out ca.crt");
    assert!(openssl(&server.path(""), &words));
}

/// Only kubectl accepts this certificate.
pub fn serve_ca(server: &Standin) {
    server.serve_certificate("-addext basicConstraints=critical,CA:TRUE");
}

fn is_websocket(seen: &Seen) -> bool {
    seen.headers
        .get("upgrade")
        .is_some_and(|to| to == "websocket")
}

pub fn refuse_websockets(server: &Standin) {
    server.gateway(|seen| is_websocket(seen).then(|| (403, "<h1>No WebSockets</h1>".into())));
}

/// The stand-in is the issuer too.
fn expired_oidc_token(server: &Standin, _: &mut Value, user: &mut Value) {
    let token = |end: u64| {
        format!(
            "e30.{}.x",
            BASE64_URL_SAFE_NO_PAD.encode(json!({"exp": end}).to_string())
        )
    };
    let (issuer, new) = (format!("https://{}/issuer", server.address), token(1 << 33));
    *user = json!({"auth-provider": {"name": "oidc", "config": {
        "client-id": "kubectl", "id-token": token(1), "refresh-token": "once", "idp-issuer-url": issuer,
        "idp-certificate-authority": server.path("tls.crt"),
    }}});
    let answer = json!({"token_endpoint": format!("{issuer}/token"), "access_token": "unused", "id_token": new});
    server.gateway(move |seen| {
        seen.line
            .contains(" /issuer/")
            .then(|| (200, answer.to_string()))
    });
    server.gate(move |seen, _| {
        (seen.headers["authorization"] != format!("Bearer {new}")).then_some(401)
    });
}

/// Of the requests that the server has accepted, none is the plugin's once it has switched.
fn outcome(server: &Standin) -> Outcome {
    let state = server.state();
    let is_own = |text: &str| {
        let last = state
            .requests
            .iter()
            .rfind(|seen| seen.line.contains(text))?;
        Some(
            last.headers["user-agent"]
                .as_bytes()
                .starts_with(b"kubectl-tracer/"),
        )
    };
    match (is_own("labelSelector"), is_own("/exec")) {
        (Some(true), Some(true)) => Outcome::Plugin,
        (Some(true), Some(false)) => Outcome::Both,
        (Some(false), Some(false)) => Outcome::Kubectl,
        other => panic!("{other:?} in {:#?}", state.requests),
    }
}

#[test]
fn plugin_and_kubectl_agree_on_each_set_up() {
    for (name, expected, set_up) in SET_UPS {
        let server = with_nodes(1);
        let mut config = server.kubeconfig();
        let mut user = config["users"][0]["user"].take();
        set_up(&server, &mut config["clusters"][0]["cluster"], &mut user);
        config["users"][0]["user"] = user;

        server.write("config", &config.to_string());
        let mut command = server.command(kubectl().to_str().unwrap());
        let by_kubectl = Ended::of(
            command
                .args("exec n1 -n tracer -- tracer doctor".split(' '))
                .output()
                .unwrap(),
        );
        // kubectl may have saved a new token.
        server.write("config", &config.to_string());
        let before = server.count("");
        let by_plugin = server.run("why cart");

        let both = format!("{name}: {by_kubectl:#?} {by_plugin:#?}");
        if expected == Outcome::Refused {
            let is_refused = |of: &Ended| of.code == Some(1) && of.stderr.contains("certificate");
            assert!(is_refused(&by_kubectl) && is_refused(&by_plugin), "{both}");
            assert_eq!(server.count(""), 0, "{name}");
        } else {
            assert_eq!(
                (by_kubectl.code, by_plugin.code),
                (Some(7), Some(0)),
                "{both}"
            );
            assert!(
                by_plugin
                    .stdout
                    .starts_with("pod shop/cart on node n1: fine\n"),
                "{both}"
            );
            server.state().requests.drain(..before);
            assert_eq!(outcome(&server), expected, "{name}");
        }
    }
}

#[test]
fn flags_errors_and_exit_codes_pass_through_kubectl() {
    let cluster = with_nodes(2);
    serve_ca(&cluster);
    assert_eq!(
        cluster.passed("why cart --at 13:35 --as jane"),
        "why shop/cart --at 13:35"
    );
    assert!(
        cluster
            .state()
            .requests
            .iter()
            .all(|seen| seen.headers["impersonate-user"] == "jane")
    );

    cluster.answer_with(|_| crate::cluster::failing(2, "error: no such flag\nUsage"));
    assert!(
        cluster
            .run("doctor node/n1")
            .assert(2, "error: no such flag\nUsage")
            .stderr
            .ends_with("Usage")
    );
    cluster
        .run("why svc/gone")
        .fails(1, "services \"gone\" not found");
    cluster.state().exec_verbs = Some(&[]);
    cluster
        .run("doctor node/n1")
        .assert(1, "you may not run tracer in its pod");
    cluster.refuse(401, &["GET"]);
    cluster
        .run("doctor node/n1")
        .fails(1, "does not accept your credentials");
}

#[test]
fn without_kubectl_the_error_is_that_of_the_plugin() {
    let cluster = with_nodes(1);
    let run = || {
        Ended::of(
            cluster
                .plugin("doctor node/n1")
                .env_remove("PATH")
                .output()
                .unwrap(),
        )
    };
    refuse_websockets(&cluster);
    run().fails(
        1,
        "a gateway before the API server answered: HTTP status 403 <h1>No WebSockets",
    );
    serve_ca(&cluster);
    run().fails(1, "invalid peer certificate");
}

#[test]
fn refusal_of_a_firewall_is_not_taken_for_missing_rights() {
    let cluster = with_nodes(1);
    cluster.gateway(|_| Some((403, "Blocked by \x1b[1mrule 7".into())));
    cluster
        .run("why -A")
        .fails(1, "HTTP status 403 Blocked by  [1mrule 7");
}
