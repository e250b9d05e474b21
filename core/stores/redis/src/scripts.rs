//! Assembles the Lua scripts, and calls them by their SHA-1.

use std::sync::OnceLock;

use leasehold_engine::Result;
use redis::{Arg, Cmd, RedisWrite, ToRedisArgs, Value};

use super::error::Failure;
use super::transport::send_idempotent;
use super::{ConnectionRole, RedisConfig, Transport};

/// The expression with which the scripts read the clock.
const SERVER_CLOCK: &str = "redis.call('TIME')";

/// Joins files of the directory `lua` that is beside the calling module.
macro_rules! lua {
    ($($name:literal),+) => { concat!($(include_str!(concat!("lua/", $name, ".lua"))),+) };
}
#[cfg(feature = "native")]
pub(crate) use lua;

/// One script.
pub(crate) struct Script {
    name: &'static str,
    source: String,
    /// Computed on first use, because an edge worker creates a client for each request.
    sha: OnceLock<String>,
    /// Whether a call may be repeated after a lost connection without the caller's knowledge.
    resend: bool,
}

/// The scripts for one configuration.
pub(super) struct Scripts {
    pub(super) acquire: Script,
    pub(super) convert: Script,
    pub(super) release: Script,
    pub(super) acquire_all: Script,
    pub(super) heartbeat: Script,
    pub(super) renew: Script,
    pub(super) transfer: Script,
    pub(super) force_release: Script,
    pub(super) resize: Script,
    pub(super) inspect: Script,
    pub(super) record_wait: Script,
    pub(super) rate_limit: Script,
    pub(super) kv_cas: Script,
    pub(super) kv_watch: Script,
}

impl Scripts {
    pub(super) fn new(config: &RedisConfig) -> Self {
        let with_clock =
            |source: &str| source.replace(SERVER_CLOCK, config.clock.unwrap_or(SERVER_CLOCK));
        let layout = config.dialect.layout();
        let dual = config.dual.map_or("none", |dual| dual.name());
        let dual_layout = config.dual.map_or("false".to_owned(), |it| format!("'{}'", it.layout()));
        let settings =
            format!("local LAYOUT, DUAL, DUAL_LAYOUT = '{layout}', '{dual}', {dual_layout}\n");

        let prelude = lua!("prelude");
        let common = with_clock(lua!("common", "clock"));
        let sets = [&common, lua!("expiring_set")].concat();
        let holders = [&sets, &settings, lua!("layouts", "holders")].concat();
        let queue = [&holders, lua!("queue")].concat();

        // The shortcuts know only the plain layout.
        let is_plain = layout == "string" && config.dual.is_none();
        let shortcuts = |source| if is_plain { with_clock(source) } else { String::new() };
        let early_acquire = shortcuts(lua!("shortcuts/acquire_free", "shortcuts/join_exclusive"));
        let early_release =
            shortcuts(lua!("shortcuts/release_thin", "shortcuts/hand_off_exclusive"));
        let early_renew = shortcuts(lua!("shortcuts/renew_thin"));
        // An acquire also loads its release. After a NOSCRIPT, that would fall behind the client's next
        // acquire, or not be sent again before the client exits.
        let only_for = |name, source: &str| format!("if ARGV[1] == '{name}' then\n{source}end\n");
        let cycle: &[&str] = &[
            prelude,
            &only_for("acquire", &early_acquire),
            &only_for("release", &early_release),
            &queue,
            &only_for("release", lua!("release")),
            lua!("capacity", "acquire", "acquire_one"),
        ];
        Self {
            acquire: Script::new("acquire", cycle),
            convert: Script::new("convert", cycle),
            release: Script::idempotent("release", cycle),
            acquire_all: Script::new(
                "acquire_all",
                &[prelude, &queue, lua!("capacity", "acquire", "acquire_all")],
            ),
            heartbeat: Script::idempotent("heartbeat", &[prelude, &queue, lua!("heartbeat")]),
            renew: Script::idempotent("renew", &[prelude, &early_renew, &holders, lua!("renew")]),
            transfer: Script::idempotent("transfer", &[prelude, &queue, lua!("transfer")]),
            force_release: Script::new("force_release", &[prelude, &queue, lua!("force_release")]),
            resize: Script::new("resize", &[prelude, &queue, lua!("capacity", "resize")]),
            inspect: Script::idempotent("inspect", &[prelude, &queue, lua!("inspect")]),
            record_wait: Script::idempotent("record_wait", &[prelude, &sets, lua!("record_wait")]),
            rate_limit: Script::new("rate_limit", &[prelude, &common, lua!("rate_limit")]),
            kv_cas: Script::new("kv_cas", &[prelude, &sets, lua!("kv", "kv_cas")]),
            kv_watch: Script::idempotent("kv_watch", &[prelude, &sets, lua!("kv", "kv_watch")]),
        }
    }
}

/// The keys and arguments of one script call.
pub(crate) struct Invocation {
    key_count: usize,
    /// The keys, and then the other arguments. It is only a buffer.
    args: Cmd,
}

impl Invocation {
    pub(crate) fn new(keys: impl IntoIterator<Item = impl ToRedisArgs>) -> Self {
        // Enough for an acquire, unless its name or note is long.
        let mut args = Cmd::with_capacity(24, 512);
        keys.into_iter().for_each(|key| key.write_redis_args(&mut args));
        let key_count = args.args_iter().len();
        Self { key_count, args }
    }

    /// Appends an argument, or each element of a tuple.
    pub(crate) fn arg(mut self, arg: impl ToRedisArgs) -> Self {
        self.args.arg(arg);
        self
    }
}

fn arguments(command: &Cmd) -> impl Iterator<Item = &[u8]> {
    command.args_iter().filter_map(|arg| match arg {
        Arg::Simple(bytes) => Some(bytes),
        _ => None,
    })
}

/// Returns the name of the script that `command` calls.
#[cfg(feature = "native")]
pub(super) fn script_name(command: &Cmd) -> Option<&[u8]> {
    let mut args = arguments(command);
    args.next().filter(|name| name.starts_with(b"EVAL"))?;
    let key_count = std::str::from_utf8(args.nth(1)?).ok()?.parse().ok()?;
    args.nth(key_count)
}

/// The replies to a batch of calls. Error replies are values.
pub(crate) struct Replies {
    pub(crate) values: Vec<Value>,
    /// Whether the calls were sent twice.
    pub(crate) resent: bool,
}

impl Script {
    fn new(name: &'static str, parts: &[&str]) -> Self {
        Self { name, source: parts.concat(), sha: OnceLock::new(), resend: false }
    }

    /// Creates a script whose calls are sent again after a lost connection.
    pub(crate) fn idempotent(name: &'static str, parts: &[&str]) -> Self {
        Self { resend: true, ..Self::new(name, parts) }
    }

    fn sha(&self) -> &String {
        self.sha.get_or_init(|| redis::Script::new(&self.source).get_hash().to_owned())
    }

    /// Calls the script once per invocation, in one pipeline.
    ///
    /// Separate calls keep each one in one cluster slot.
    pub(crate) async fn call_each(
        &self,
        transport: &dyn Transport,
        role: ConnectionRole,
        invocations: &[Invocation],
    ) -> Result<Replies> {
        if invocations.is_empty() {
            return Ok(Replies { values: Vec::new(), resent: false });
        }
        let commands = || invocations.iter().map(|call| self.command(call, false)).collect();
        let mut replies = self.send(transport, role, commands).await?;
        replies.values.resize(invocations.len(), Value::Nil);
        let is_unknown = |reply: &Value| Failure::of(reply) == Some(Failure::NoScript);
        let mut pending: Vec<_> =
            (0..replies.values.len()).filter(|index| is_unknown(&replies.values[*index])).collect();
        while let Some(&first) = pending.first() {
            // EVAL also loads the script for the calls that follow it. Proxies reject SCRIPT LOAD.
            let command = |index: &usize| self.command(&invocations[*index], *index == first);
            let again =
                self.send(transport, role, || pending.iter().map(command).collect()).await?;
            replies.resent |= again.resent;
            for (index, value) in pending.iter().zip(again.values) {
                replies.values[*index] = value;
            }
            pending.retain(|index| *index != first && is_unknown(&replies.values[*index]));
        }
        Ok(replies)
    }

    async fn send(
        &self,
        transport: &dyn Transport,
        role: ConnectionRole,
        commands: impl Fn() -> Vec<Cmd>,
    ) -> Result<Replies> {
        let (values, resent) = if self.resend {
            send_idempotent(transport, role, commands).await?
        } else {
            (transport.send(role, commands()).await?, false)
        };
        Ok(Replies { values, resent })
    }

    /// Calls the script once, and turns an error reply into an error.
    pub(super) async fn call(
        &self,
        transport: &dyn Transport,
        invocation: Invocation,
    ) -> Result<Value> {
        let mut replies =
            self.call_each(transport, ConnectionRole::Requests, &[invocation]).await?;
        super::error::check(replies.values.pop().unwrap_or_default())
    }

    fn command(&self, invocation: &Invocation, with_source: bool) -> Cmd {
        let (command, script) =
            if with_source { ("EVAL", &self.source) } else { ("EVALSHA", self.sha()) };
        let mut cmd = Cmd::with_capacity(4 + invocation.args.args_iter().len(), 512);
        let mut args = arguments(&invocation.args);
        cmd.arg((command, script, invocation.key_count));
        args.by_ref().take(invocation.key_count).for_each(|key| cmd.write_arg(key));
        cmd.arg(self.name);
        args.for_each(|arg| cmd.write_arg(arg));
        cmd
    }
}
