//! `tracer calls` shows the lookups of a real resolver with their steps, names addresses with them, and keeps those names from
//! everybody else.

use std::net::TcpStream;

use serde_json::{Value, json};
use tests::Family;
use tests::dns::programs::{Dnsmasq, Resolver, run_in};
use tests::field::apps::{LONG, await_answer, send_query};
use tests::field::{Case, Host, replay_with};
use tests::process::{Reaped, run, tracer};
use tests::wait::{ensure, eventually};

/// A name that only the answer to a question may show.
const NAME: &str = "private-billing";
/// More names than the agent keeps for a container.
const FLOOD: usize = 400;

fn calls(case: &Case, pod: &Host, more: &[&str]) -> Value {
    let mut command = tracer();
    command.args([
        "calls",
        &pod.name,
        "--output=json",
        "--agent",
        &case.agent.address(),
    ]);
    let ended = run(command.args(more), LONG);
    serde_json::from_str(&ended.stdout).unwrap_or_else(|_| json!(ended.stderr))
}

#[test]
fn a_lookup_has_its_steps_and_gives_an_address_its_name() {
    let arguments = ["--log-events", "--log-level", "debug"];
    replay_with(
        &arguments,
        &Family::ALL,
        ["cart", "api", "dns"],
        |case, [cart, api, dns]| {
            let full = format!("{NAME}.corp.test");
            let records = [
                format!("--host-record=web.corp.test,{}", api.ip),
                format!("--cname={full},web.corp.test"),
                "--local=/#/".to_owned(),
            ];
            let _dns = Dnsmasq::start(
                &dns.netns,
                &[dns.ip],
                &records.each_ref().map(String::as_str),
            );
            let resolver = Resolver::new(&format!(
                "nameserver {}\nsearch shop.test corp.test\noptions ndots:2\n",
                dns.ip
            ));
            // The agent reads the search list from a process of the pod.
            let _sandbox = Reaped(
                cart.netns
                    .run(|| resolver.command("sleep", &["600"]).spawn())
                    .unwrap(),
            );
            let kind = if api.ip.is_ipv4() { "A" } else { "AAAA" };
            let dig = run_in(
                &dns.netns,
                &mut resolver.command("dig", &["+noedns", kind, &full]),
            );
            let bytes: u64 = dig.split("rcvd: ").nth(1).unwrap().trim().parse().unwrap();
            let view = eventually(4 * LONG, || {
                let found = run_in(
                    &cart.netns,
                    &mut resolver.command("getent", &["ahosts", NAME]),
                );
                assert!(
                    found.contains(&api.ip.to_string()),
                    "the lab failed: {found}"
                );
                cart.netns
                    .run(|| TcpStream::connect(api.at(82)).unwrap_err());
                let view = calls(case, cart, &["--to", NAME]);
                ensure(
                    view["rows"][0]["failed"].as_u64() > Some(0)
                        && view["names"][0]["name"] == NAME,
                    || format!("{view:#}"),
                )
                .map(|()| view)
            });
            assert_eq!(
                view["rows"][0]["called"][0]["names"],
                json!([{"name": NAME, "search_domain": "corp.test"}])
            );
            let lookup = &view["names"][0]["lookup"];
            assert_eq!(
                (&lookup["search"], &lookup["ndots"]),
                (&json!(["shop.test", "corp.test"]), &json!(2))
            );
            let steps = lookup["steps"].as_array().unwrap();
            assert_eq!(
                (&steps[0]["search_domain"], &steps[0]["result"]),
                (&json!("shop.test"), &json!("nxdomain"))
            );
            let found = steps
                .iter()
                .find(|step| step["result"] == "address")
                .unwrap();
            for (field, value) in [
                ("name", json!(full)),
                ("addresses", json!([api.ip])),
                ("aliases", json!(1)),
                ("bytes", json!(bytes)),
                ("edns", json!(false)),
            ] {
                assert_eq!(found[field], value, "{found:#}");
            }

            run_in(
                &cart.netns,
                &mut resolver.command("getent", &["ahosts", NAME]),
            );
            let socket = cart.socket(dns.at(53));
            for number in 0..FLOOD {
                send_query(&socket, &format!("missing{number}"));
                await_answer(&socket, LONG);
            }
            eventually(LONG, || {
                let view = calls(case, cart, &["--to", NAME]);
                let is_reported = view["missing"].to_string().contains("looked-up names");
                ensure(is_reported && view["names"][0]["name"] == NAME, || {
                    format!("{view:#}")
                })
            });

            let paths = ["events?since=1h&follow=false", "findings", "snapshot"];
            let texts = paths.map(|path| case.agent.api("GET", &format!("/api/v1/{path}")).body);
            let metrics = case.node.run(|| case.agent.http("GET", "/metrics")).body;
            for text in texts.into_iter().chain([metrics, case.agent.stderr()]) {
                assert!(!text.contains(NAME), "{text}");
            }
        },
    );
}
