//! A connection that returns replies as raw bytes. A client library would hide differences in
//! encoding.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use leasehold_testkit::server::RedisServer;

pub(crate) struct RawConnection {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl RawConnection {
    pub(crate) fn connect(real: &RedisServer) -> Self {
        let stream = TcpStream::connect(real.address()).expect("connect to the real server");
        stream.set_read_timeout(Some(Duration::from_secs(20))).expect("set the read timeout");
        stream.set_nodelay(true).expect("set TCP_NODELAY");
        Self { stream, buffer: Vec::new() }
    }

    pub(crate) fn send(&mut self, args: &[Vec<u8>]) {
        let mut bytes = format!("*{}\r\n", args.len()).into_bytes();
        for arg in args {
            bytes.extend(format!("${}\r\n", arg.len()).into_bytes());
            bytes.extend(arg);
            bytes.extend(b"\r\n");
        }
        self.stream.write_all(&bytes).expect("send the request");
    }

    /// Reads one complete reply or push message.
    pub(crate) fn read_frame(&mut self) -> Vec<u8> {
        loop {
            if let Some(end) = frame_end(&self.buffer, 0) {
                return self.buffer.drain(..end).collect();
            }
            let mut chunk = [0; 4096];
            let count = self.stream.read(&mut chunk).expect("read the reply");
            assert!(count > 0, "the real server closed the connection");
            self.buffer.extend_from_slice(&chunk[..count]);
        }
    }

    pub(crate) fn request(&mut self, args: &[Vec<u8>]) -> Vec<u8> {
        self.send(args);
        self.read_frame()
    }
}

fn frame_end(bytes: &[u8], start: usize) -> Option<usize> {
    let length = bytes.get(start..)?.windows(2).position(|pair| pair == b"\r\n")?;
    let line = &bytes[start..start + length];
    let (mut end, number) = (start + length + 2, || -> i64 {
        std::str::from_utf8(&line[1..])
            .expect("length is UTF-8")
            .parse()
            .expect("length is an integer")
    });
    match line[0] {
        b'$' => {
            let size = number();
            if size >= 0 {
                end += usize::try_from(size).expect("length fits in usize") + 2;
            }
            (bytes.len() >= end).then_some(end)
        }
        prefix @ (b'*' | b'%' | b'>' | b'~') => {
            let items = number().max(0) * if prefix == b'%' { 2 } else { 1 };
            for _ in 0..items {
                end = frame_end(bytes, end)?;
            }
            Some(end)
        }
        _ => Some(end),
    }
}
