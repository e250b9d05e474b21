//! Classifies requests by their arguments, so that the checker and the coverage table do not depend
//! on what the library reports about itself.

/// An attempt id as it appears in requests and keys: 32 hexadecimal digits.
pub(crate) type AttemptId = Vec<u8>;

const KEYS_PER_LOCK: usize = 6;

/// A phase of the protocol: the kind of message in flight, or a node's state if there is none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Phase {
    Connect,
    Acquire,
    Heartbeat,
    Renew,
    Release,
    /// A release that also writes a tombstone.
    Tombstone,
    ForceRelease,
    Inspect,
    Notification,
    Waiting,
    Holding,
    Idle,
}

impl Phase {
    pub(crate) const ALL: [Self; 12] = [
        Self::Connect,
        Self::Acquire,
        Self::Heartbeat,
        Self::Renew,
        Self::Release,
        Self::Tombstone,
        Self::ForceRelease,
        Self::Inspect,
        Self::Notification,
        Self::Waiting,
        Self::Holding,
        Self::Idle,
    ];

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Connect => "connect",
            Self::Acquire => "acquire",
            Self::Heartbeat => "heartbeat",
            Self::Renew => "renew",
            Self::Release => "release",
            Self::Tombstone => "tombstone",
            Self::ForceRelease => "force-release",
            Self::Inspect => "inspect",
            Self::Notification => "notification",
            Self::Waiting => "waiting",
            Self::Holding => "holding",
            Self::Idle => "idle",
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ParsedRequest {
    pub(crate) phase: Phase,
    pub(crate) attempts: Vec<AttemptId>,
    /// The keys of each attempt's lock. The attempts of a heartbeat have one lock.
    pub(crate) keys: Vec<Vec<Vec<u8>>>,
    /// Whether the request acquires all of its locks or none.
    pub(crate) is_atomic: bool,
}

impl ParsedRequest {
    pub(crate) fn new(args: &[Vec<u8>]) -> Self {
        let is_script =
            args.first().is_some_and(|name| name.to_ascii_uppercase().starts_with(b"EVAL"));
        let key_count =
            args.get(2).and_then(|text| std::str::from_utf8(text).ok()?.parse::<usize>().ok());
        let (keys, argv) = match key_count.filter(|_| is_script) {
            Some(count) => args[3..].split_at(count),
            None => Default::default(),
        };
        let argv: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
        let phase = match argv[..] {
            [] => Phase::Connect,
            [b"acquire" | b"convert" | b"acquire_all", ..] => Phase::Acquire,
            [b"release", _, b"0"] => Phase::Release,
            [b"release", ..] => Phase::Tombstone,
            [b"heartbeat", ..] => Phase::Heartbeat,
            [b"renew", ..] => Phase::Renew,
            [b"force_release", ..] => Phase::ForceRelease,
            _ => Phase::Inspect,
        };
        let is_attempt = |arg: &[u8]| arg.len() == 32 && arg.iter().all(u8::is_ascii_hexdigit);
        let attempts = argv.iter().filter(|arg| phase != Phase::Inspect && is_attempt(arg));
        let attempts: Vec<_> = attempts.map(|arg| arg.to_vec()).collect();
        Self {
            phase,
            keys: keys
                .chunks_exact(KEYS_PER_LOCK)
                .take(attempts.len())
                .map(<[_]>::to_vec)
                .collect(),
            is_atomic: matches!(argv[..], [b"acquire_all", ..]),
            attempts,
        }
    }

    /// Returns what the request does for `attempt`, if it names it.
    pub(crate) fn phase_of(&self, attempt: &[u8]) -> Option<Phase> {
        self.attempts.iter().any(|id| id == attempt).then_some(self.phase)
    }
}
