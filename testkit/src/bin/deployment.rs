//! `deployment NAME` runs a store's servers behind fault proxies, for tests in other languages.
//! The names are those of `leasehold_testkit::deployments::ALL`, such as `redis` or `postgresql`.
//!
//! It prints `ready PROXY_URL DIRECT_URL`, or `absent REASON` if a server is not available. It
//! then reads commands from stdin, and prints `ok` after each:
//!
//! * `black-hole` discards all traffic, and `heal` removes all faults.
//! * `unplug` resets all connections and refuses new ones, and `plug` accepts them again.
//! * `restart` kills the servers and starts them again.
//! * `note PATTERN TIMES` waits until clients have sent PATTERN to the first server another TIMES
//!   times.
//! * On a single Redis server, `pause`, `wake` and `kill` control its process. `admin WORD...` runs
//!   a command, and prints its reply on one line instead of `ok`.
//!
//! When stdin is closed, it stops the servers and exits.

use std::io::BufRead;
use std::process::ExitCode;

use leasehold_testkit::deployments::{ALL, Deployment};
use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy, Selector};

fn main() -> ExitCode {
    let name = std::env::args().nth(1).unwrap_or_default();
    let Some(kind) = ALL.iter().find(|kind| kind.name == name) else {
        let names: Vec<_> = ALL.iter().map(|kind| kind.name).collect();
        eprintln!("usage: deployment {}", names.join("|"));
        return ExitCode::from(64);
    };
    let deployment = match (kind.start)() {
        Ok(deployment) => deployment,
        Err(reason) => {
            println!("absent {}", reason.replace('\n', " "));
            return ExitCode::from(2);
        }
    };
    let (url, proxies) = deployment.behind_proxies();
    println!("ready {url} {}", deployment.url());
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        println!("{}", handle_command(&line, &*deployment, &proxies));
    }
    ExitCode::SUCCESS
}

fn handle_command(line: &str, deployment: &dyn Deployment, proxies: &[Proxy]) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    match (&words[..], proxies) {
        (["black-hole"], _) => proxies.iter().for_each(|proxy| proxy.set_all(Fault::BlackHole)),
        (["heal"], _) => proxies.iter().for_each(|proxy| proxy.heal()),
        (["unplug"], _) => {
            for proxy in proxies {
                proxy.refuse_connections();
                proxy.reset(Selector::All);
            }
        }
        (["plug"], _) => proxies.iter().for_each(|proxy| proxy.accept_connections()),
        (["restart"], _) => deployment.restart(),
        (["note", pattern, times], [proxy, ..]) => {
            let Ok(times) = times.parse() else { return format!("error {times} is not a number") };
            let trigger = proxy.add_trigger(Direction::ToServer, pattern, Action::Count, times);
            proxy.wait_for(|stats| stats.fired(trigger) == times);
        }
        _ => {
            let unknown = || format!("error unknown command: {line}");
            return deployment.control(&words).unwrap_or_else(unknown);
        }
    }
    "ok".to_owned()
}
