//! Key expiry at millisecond precision, measured on the real server's clock.

use crate::pair::ServerPair;
use crate::request::split_args;

/// A key still exists at its expiry time, and is gone one millisecond later.
pub(crate) fn expiry_matches_real_server(servers: &mut ServerPair) {
    let script = b"local t = redis.call('TIME') return {t[1], t[2], redis.call('EXISTS', KEYS[1])}";
    let load = [b"SCRIPT".to_vec(), b"LOAD".to_vec(), script.to_vec()];
    servers.compare(0, &load);
    let sha = leasehold_testkit::sim::redis::sha1hex(script);
    let probe = [b"EVALSHA".to_vec(), sha, b"1".to_vec(), b"k".to_vec()];
    let parse_time_us = |reply: &[u8]| -> i64 {
        let text = String::from_utf8(reply.to_vec()).expect("reply is UTF-8");
        let parts: Vec<i64> = text
            .split("\r\n")
            .filter(|part| !part.starts_with(['*', '$']) && !part.is_empty())
            .map(|part| part.trim_start_matches(':').parse().expect("reply field is an integer"))
            .collect();
        parts[0] * 1_000_000 + parts[1]
    };
    let (mut compared, mut in_last_ms) = (0, 0);
    for _ in 0..40 {
        let start = servers.real[0].request(&probe);
        let expires = parse_time_us(&start) / 1000 + 4;
        let set = split_args(&format!("SET k v PXAT {expires}"));
        servers.sim.engine.now_us = parse_time_us(&start);
        servers.compare(0, &set);
        loop {
            let reply = servers.real[0].request(&probe);
            let now_us = parse_time_us(&reply);
            // Redis checks expiry against the time at which the command started. Skip probes early
            // in a millisecond, because they may have started in the previous one.
            if now_us % 1000 > 300 {
                servers.sim.engine.now_us = now_us;
                let actual = servers.request_sim(0, &probe);
                assert_eq!(reply.escape_ascii().to_string(), actual.escape_ascii().to_string());
                compared += 1;
                in_last_ms += i32::from(now_us / 1000 == expires);
            }
            if now_us / 1000 > expires + 1 {
                break;
            }
        }
    }
    println!("{compared} probes, {in_last_ms} in a key's last millisecond");
    assert!(in_last_ms > 0, "no probe ran in a key's last millisecond");
}
