//! Connection state: protocol version, client name, transactions and subscriptions.

use leasehold_testkit::SeededRandom;
use leasehold_testkit::seed;

use crate::pair::ServerPair;
use crate::request::{pick, split_args};

pub(crate) fn connections_match_real_server(servers: &mut ServerPair) {
    let random = SeededRandom::new(seed());
    for (connection, line) in [
        (0, "HELLO 4"),
        (0, "HELLO x"),
        (0, "HELLO 3 WHAT"),
        (2, "CLIENT GETNAME"),
        (2, "CLIENT SETNAME me"),
        (2, "CLIENT GETNAME"),
        (2, "CLIENT NONSENSE"),
        (0, "EXEC"),
        (0, "DISCARD"),
        (0, "MULTI"),
        (0, "MULTI"),
        (0, "SET a 1"),
        (0, "GET a"),
        (0, "EXEC"),
        (0, "MULTI"),
        (0, "GET"),
        (0, "EXEC"),
        (0, "MULTI"),
        (0, "INCR a"),
        (0, "DISCARD"),
        (0, "GET a"),
        (0, "EVAL return 0"),
        (0, "EVAL return 1"),
        (0, "EVAL return -1"),
        (0, "EVAL return x"),
        (0, "SCRIPT NONSENSE"),
        (0, "SCRIPT LOAD"),
    ] {
        servers.compare(connection, &split_args(line));
    }
    // Connection 1 subscribes with RESP3, and connection 2 with RESP2.
    let _ = servers.real[1].request(&split_args("HELLO 3 SETNAME subscriber"));
    servers.request_sim(1, &split_args("HELLO 3 SETNAME subscriber"));
    servers.compare(1, &split_args("CLIENT GETNAME"));
    for line in ["SUBSCRIBE c", "SUBSCRIBE d", "UNSUBSCRIBE c", "UNSUBSCRIBE", "SUBSCRIBE c"] {
        servers.compare(1, &split_args(line));
    }
    servers.compare(2, &split_args("SUBSCRIBE c"));
    servers.compare(2, &split_args("GET a"));
    for _ in 0..200 {
        let line = pick(&random, &["PUBLISH c hello", "PUBLISH d dropped", "PUBLISH c "]);
        servers.compare(0, &split_args(line));
        let script = "return {redis.call('PUBLISH','c',ARGV[1]),redis.call('PUBLISH','c','again')}";
        let args = [b"EVAL".to_vec(), script.into(), b"0".to_vec(), b"first".to_vec()];
        servers.compare(0, &args);
        servers.compare_pushes(1);
        servers.compare_pushes(2);
        if random.below(4) == 0 {
            servers.compare(
                1,
                &split_args(pick(&random, &["GET a", "PING", "UNSUBSCRIBE x", "ECHO 1"])),
            );
        }
    }
    // In this Redis version, a message that a script publishes to its caller precedes the reply.
    let args =
        [b"EVAL".to_vec(), b"redis.call('PUBLISH','c','own') return 7".to_vec(), b"0".to_vec()];
    servers.real[1].send(&args);
    let real = [servers.real[1].read_frame(), servers.real[1].read_frame()].concat();
    assert_eq!(
        real.escape_ascii().to_string(),
        servers.request_sim(1, &args).escape_ascii().to_string()
    );
}
