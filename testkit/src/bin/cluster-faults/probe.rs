//! Asks a server about its state. A server that does not respond gives an empty answer.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use leasehold_testkit::server::{RedisConnection, Reply};

use crate::network::Host;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends `request`, and returns what arrives until the connection closes or fails.
pub(crate) fn exchange(host: Host, port: u16, request: &str) -> String {
    let mut response = String::new();
    let address = (host.address(), port).into();
    let _ = TcpStream::connect_timeout(&address, PROBE_TIMEOUT).and_then(|mut stream| {
        stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
        stream.write_all(request.as_bytes())?;
        stream.read_to_string(&mut response)
    });
    response
}

pub(crate) fn http(host: Host, path: &str) -> String {
    exchange(host, 2379, &format!("GET /{path} HTTP/1.0\r\n\r\n"))
}

/// Returns the reply as text.
pub(crate) fn redis(host: Host, port: u16, command: &str) -> String {
    match redis_reply(host, port, command) {
        Some(Reply::Integer(number)) => number.to_string(),
        reply => reply.map(|reply| reply.text()).unwrap_or_default(),
    }
}

pub(crate) fn redis_list(host: Host, command: &str) -> Vec<String> {
    redis_reply(host, 6379, command).iter().flat_map(Reply::list).map(Reply::text).collect()
}

fn redis_reply(host: Host, port: u16, command: &str) -> Option<Reply> {
    let connection = RedisConnection::connect((host.address(), port).into(), PROBE_TIMEOUT);
    let words: Vec<_> = command.split(' ').collect();
    let reply = connection.and_then(|mut connection| connection.query(&words)).ok();
    reply.filter(|reply| !reply.is_error())
}

pub(crate) fn mysql_responds(host: Host) -> bool {
    let url = format!("mysql://locks@{}/locks?prefer_socket=false", host.address());
    mysql::Conn::new(url.as_str()).is_ok()
}

/// Returns whether `query` returns a row.
pub(crate) fn sql(host: Host, query: &str) -> bool {
    let config = format!("host={} user=postgres connect_timeout=2", host.address());
    let client = postgres::Client::connect(&config, postgres::NoTls);
    client.and_then(|mut client| client.query(query, &[])).is_ok_and(|rows| !rows.is_empty())
}
