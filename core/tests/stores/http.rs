//! An HTTP server that a test scripts.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

/// Starts a server that gives each request, as text, to `respond`. It stands for the parts of AWS that no
/// local server has, and for a server's flaws.
pub(crate) fn serve(respond: impl Fn(&str) -> String + Send + Sync + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let respond = Arc::new(respond);
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let respond = Arc::clone(&respond);
            std::thread::spawn(move || {
                while let Some(request) = read_message(&client) {
                    let _ = client.write_all(respond(&request).as_bytes());
                }
            });
        }
    });
    address
}

/// Sends `request` to `server`, and returns the response.
#[cfg(all(feature = "s3", feature = "dynamodb"))]
pub(crate) fn forward(server: SocketAddr, request: &str) -> String {
    let exchange = |mut stream: TcpStream| {
        stream.write_all(request.as_bytes()).ok()?;
        read_message(&stream)
    };
    // A client's background requests can outlive the server.
    let forwarded = TcpStream::connect(server).ok().and_then(exchange);
    forwarded.unwrap_or_else(|| response("502 Bad Gateway", ""))
}

pub(crate) fn response(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

fn read_message(stream: &TcpStream) -> Option<String> {
    let mut reader = BufReader::new(stream);
    let mut message = String::new();
    while !message.ends_with("\r\n\r\n") {
        reader.read_line(&mut message).ok().filter(|length| *length > 0)?;
    }
    let head = message.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut message).ok()?;
    Some(message)
}
