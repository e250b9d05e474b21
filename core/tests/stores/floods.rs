//! A reply that never ends is an error, long before it has used up the memory.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use leasehold::block_on;
use leasehold_testkit::cases;
use leasehold_testkit::suite::{self, Case, Test};

use crate::support::connect;

const CASES: &[Case<fn()>] = cases![endless_reply_is_rejected];
/// A client without a limit is given this many MiB, and then sees the connection close.
const MAX_FLOOD: usize = 128;

/// A server that responds to the first request with `head`, and then repeats `filler`.
struct Flood {
    url: &'static str,
    head: &'static [u8],
    filler: &'static [u8],
}

const FLOODS: &[Flood] = &[
    Flood { url: "redis://HOST", head: b"$9000000000\r\n", filler: b"x" },
    Flood { url: "redis://HOST", head: b"*2147483647\r\n", filler: b":1\r\n" },
    #[cfg(feature = "postgres")]
    Flood { url: "postgres://a@HOST/b?sslmode=disable", head: b"E\x7f\xff\xff\xff", filler: b"x" },
];

pub(crate) fn tests() -> Vec<Test> {
    suite::standalone("floods", CASES)
}

impl Flood {
    fn send(&self, mut client: TcpStream) -> std::io::Result<()> {
        let _length = client.read(&mut [0; 4096])?;
        client.write_all(self.head)?;
        let mebibyte = self.filler.repeat((1 << 20) / self.filler.len());
        (0..MAX_FLOOD).try_for_each(|_| client.write_all(&mebibyte))
    }
}

fn endless_reply_is_rejected() {
    for flood in FLOODS {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let host = listener.local_addr().expect("an address").to_string();
        std::thread::spawn(move || listener.incoming().flatten().for_each(|it| _ = flood.send(it)));
        let client = connect(&flood.url.replace("HOST", &host));
        let error = block_on(client.ping()).expect_err("no valid reply");
        assert!(format!("{error:?}").contains("exceeds 64 MiB"), "{}: {error:?}", flood.url);
    }
}
