//! `redis [redis|valkey]` runs a server behind the fault proxy, for tests in other languages.
//!
//! It prints `ready PROXY_URL DIRECT_URL`, or `absent REASON` if the server is not available. It
//! then reads commands from stdin, and prints `ok` after each:
//!
//! * `black-hole` discards all traffic, and `heal` removes all faults.
//! * `unplug` resets all connections and refuses new ones, and `plug` accepts them again.
//! * `pause`, `wake`, `kill` and `restart` control the server process.
//! * `note PATTERN TIMES` waits until clients have sent PATTERN another TIMES times.
//! * `admin WORD...` runs a Redis command, and prints its reply on one line instead of `ok`.
//!
//! When stdin is closed, it stops the server and exits.

use std::io::BufRead;
use std::process::ExitCode;

use leasehold_testkit::proxy::{Action, Direction, Fault, Proxy, Selector};
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind};

fn main() -> ExitCode {
    let name = std::env::args().nth(1).unwrap_or_else(|| "redis".to_owned());
    let Some(kind) = ServerKind::ALL.into_iter().find(|kind| kind.name() == name) else {
        eprintln!("usage: redis [redis|valkey]");
        return ExitCode::from(64);
    };
    let server = match RedisServer::start(&RedisSetup::new(kind)) {
        Ok(server) => server,
        Err(reason) => {
            println!("absent {}", reason.replace('\n', " "));
            return ExitCode::from(2);
        }
    };
    let proxy = Proxy::start(server.address());
    println!("ready {} {}", proxy.url(&server.url()), server.url());
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        println!("{}", handle_command(&line, &server, &proxy));
    }
    ExitCode::SUCCESS
}

fn handle_command(line: &str, server: &RedisServer, proxy: &Proxy) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    match words[..] {
        ["black-hole"] => proxy.set_all(Fault::BlackHole),
        ["heal"] => proxy.heal(),
        ["unplug"] => {
            proxy.refuse_connections();
            proxy.reset(Selector::All);
        }
        ["plug"] => proxy.accept_connections(),
        ["pause"] => server.pause(),
        ["wake"] => server.resume(),
        ["kill"] => server.kill(),
        ["restart"] => server.restart(),
        ["note", pattern, times] => {
            let Ok(times) = times.parse() else { return format!("error {times} is not a number") };
            let trigger = proxy.add_trigger(Direction::ToServer, pattern, Action::Count, times);
            proxy.wait_for(|stats| stats.fired(trigger) == times);
        }
        ["admin", ref command @ ..] => {
            return server.admin(command).text().replace(['\r', '\n'], " ");
        }
        _ => return format!("error unknown command: {line}"),
    }
    "ok".to_owned()
}
