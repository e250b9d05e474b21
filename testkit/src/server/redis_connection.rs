//! A blocking Redis connection with which tests inspect and modify a server.
//!
//! The `redis` crate encodes commands and parses replies. This wrapper owns the socket instead of
//! using `redis::Connection`, which discards a reply that arrives after a read timeout. Fault tests
//! first assert that a read times out, and then read the delayed reply.

use std::error::Error;
use std::fmt;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use redis::{Cmd, Parser, RedisError, Value};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A RESP2 reply, in a form that is convenient for assertions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A simple string, such as `OK`.
    Status(String),
    /// An error, starting with its code.
    Error(String),
    /// An integer.
    Integer(i64),
    /// A bulk string.
    Bulk(Vec<u8>),
    /// An array.
    Array(Vec<Reply>),
    /// A null bulk string or array.
    Nil,
}

impl Reply {
    fn new(value: Value) -> Self {
        match value {
            Value::Okay => Self::Status("OK".to_owned()),
            Value::SimpleString(text) => Self::Status(text),
            Value::ServerError(error) => Self::Error(match error.details() {
                Some(details) => format!("{} {details}", error.code()),
                None => error.code().to_owned(),
            }),
            Value::Int(number) => Self::Integer(number),
            Value::BulkString(bytes) => Self::Bulk(bytes),
            Value::Array(items) => Self::Array(items.into_iter().map(Self::new).collect()),
            Value::Nil => Self::Nil,
            other => panic!("expected a RESP2 reply, got {other:?}"),
        }
    }

    /// Returns the reply as text. `Nil` becomes an empty string.
    ///
    /// # Panics
    /// If the reply is an array.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Self::Status(text) | Self::Error(text) => text.clone(),
            Self::Integer(number) => number.to_string(),
            Self::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Self::Nil => String::new(),
            Self::Array(_) => panic!("expected text, got {self:?}"),
        }
    }

    /// Returns the reply as an integer, parsing it if it is a string.
    ///
    /// # Panics
    /// If the reply is not a number.
    #[must_use]
    pub fn integer(&self) -> i64 {
        self.text().parse().unwrap_or_else(|_| panic!("expected a number, got {self:?}"))
    }

    /// Returns the elements of an array.
    ///
    /// # Panics
    /// If the reply is not an array.
    #[must_use]
    pub fn list(&self) -> &[Self] {
        match self {
            Self::Array(items) => items,
            _ => panic!("expected an array, got {self:?}"),
        }
    }

    /// Returns whether the server rejected the command.
    #[must_use]
    pub fn is_error(&self) -> bool {
        matches!(self, Self::Error(_))
    }
}

/// A connection that sends only the commands it is given, with no handshake.
pub struct RedisConnection {
    stream: TcpStream,
    parser: Parser,
}

impl RedisConnection {
    /// Connects to `address`. `timeout` applies to each read and write.
    ///
    /// # Errors
    /// If the connection fails.
    pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Self { stream, parser: Parser::new() })
    }

    /// Sends a command and reads its reply. A rejected command returns [`Reply::Error`].
    ///
    /// # Errors
    /// If the connection fails or times out. The reply may then still be in flight.
    pub fn query<A: AsRef<[u8]>>(&mut self, command: &[A]) -> io::Result<Reply> {
        self.send(command)?;
        self.read()
    }

    /// Sends a command without reading its reply.
    ///
    /// # Errors
    /// If the connection fails or times out.
    pub fn send<A: AsRef<[u8]>>(&mut self, command: &[A]) -> io::Result<()> {
        let mut cmd = Cmd::new();
        for argument in command {
            cmd.arg(argument.as_ref());
        }
        self.stream.write_all(&cmd.get_packed_command())
    }

    /// Reads the next reply or pushed message.
    ///
    /// # Errors
    /// If the connection fails or times out, or the reply is malformed.
    pub fn read(&mut self) -> io::Result<Reply> {
        self.parser.parse_value(&self.stream).map(Reply::new).map_err(to_io_error)
    }
}

impl fmt::Debug for RedisConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RedisConnection").field(&self.stream).finish()
    }
}

/// Preserves the I/O error kind, so that tests can distinguish a reset, EOF and a timeout.
fn to_io_error(error: RedisError) -> io::Error {
    let kind = error
        .source()
        .and_then(|source| source.downcast_ref::<Arc<dyn Error + Send + Sync>>())
        .and_then(|source| source.downcast_ref::<io::Error>())
        .map_or(io::ErrorKind::InvalidData, io::Error::kind);
    io::Error::new(kind, error)
}
