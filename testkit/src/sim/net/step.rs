//! What a request is for, read from the shape of its arguments: the oracles and the table of
//! coverage must not depend on what the library says about itself.

/// A step of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "`word` says what each is")]
pub enum Step {
    Connect,
    Acquire,
    Heartbeat,
    Renew,
    Release,
    Bury,
    Evict,
    Inspect,
    Push,
    Waiting,
    Holding,
    Idle,
}

impl Step {
    /// All steps.
    pub const ALL: [Self; 12] = [
        Self::Connect,
        Self::Acquire,
        Self::Heartbeat,
        Self::Renew,
        Self::Release,
        Self::Bury,
        Self::Evict,
        Self::Inspect,
        Self::Push,
        Self::Waiting,
        Self::Holding,
        Self::Idle,
    ];

    /// A word for the head of a column.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Connect => "connect",
            Self::Acquire => "acquire",
            Self::Heartbeat => "heartbt",
            Self::Renew => "renew",
            Self::Release => "release",
            Self::Bury => "bury",
            Self::Evict => "evict",
            Self::Inspect => "inspect",
            Self::Push => "push",
            Self::Waiting => "waiting",
            Self::Holding => "holding",
            Self::Idle => "idle",
        }
    }
}

/// A request, understood.
#[derive(Clone, Debug)]
pub(crate) struct Meant {
    pub(crate) step: Step,
    /// The attempt ids in the request.
    pub(crate) tokens: Vec<Vec<u8>>,
    /// The attempts that get a tombstone.
    pub(crate) buried: Vec<Vec<u8>>,
    /// The keys of each attempt's lock.
    pub(crate) keys: Vec<Vec<Vec<u8>>>,
    /// Whether the request is an atomic batch.
    pub(crate) together: bool,
}

const KEYS_PER_LOCK: usize = 5;

/// Parses a request. A heartbeat looks like an acquire.
pub(crate) fn meaning(args: &[Vec<u8>]) -> Meant {
    let script = args.first().is_some_and(|name| name.to_ascii_uppercase().starts_with(b"EVAL"));
    let count = args.get(2).and_then(|text| std::str::from_utf8(text).ok()?.parse::<usize>().ok());
    let (keys, argv) = match count.filter(|_| script) {
        Some(count) => args[3..].split_at(count),
        None => Default::default(),
    };
    let argv: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
    let step = match argv[..] {
        [] => Step::Connect,
        [b"acquire", ..] => Step::Acquire,
        [b"renew", ..] => Step::Renew,
        [b"release", _, b"0"] => Step::Release,
        [b"release", ..] => Step::Bury,
        [b"force_release", ..] => Step::Evict,
        _ => Step::Inspect,
    };
    let is_attempt = |arg: &&&[u8]| arg.len() == 32 && arg.iter().all(u8::is_ascii_hexdigit);
    let attempts = argv.iter().filter(is_attempt).filter(|_| step != Step::Inspect);
    let tokens: Vec<_> = attempts.map(|id| id.to_vec()).collect();
    Meant {
        step,
        buried: if step == Step::Bury { tokens.clone() } else { Vec::new() },
        keys: keys.chunks_exact(KEYS_PER_LOCK).take(tokens.len()).map(<[_]>::to_vec).collect(),
        together: step == Step::Acquire && argv[1] == b"atomic",
        tokens,
    }
}
