//! Assembles the Lua scripts, and calls them by their SHA-1.

use std::fmt::Display;
use std::sync::{Arc, OnceLock};

use leasehold_engine::Result;
use redis::{Arg, Cmd, RedisWrite, ToRedisArgs, Value};

use super::error::Failure;
use super::transport::send_idempotent;
use super::{ConnectionRole, RedisConfig, Transport};

/// The expression that reads the clock in `clock.lua`.
const SERVER_CLOCK: &str = "redis.call('TIME')";

/// One script.
pub(crate) struct Script {
    name: &'static str,
    source: Arc<Source>,
    /// Whether a call may be repeated after a lost connection without the caller's knowledge.
    resend: bool,
}

struct Source {
    text: String,
    /// Computed on first use, because an edge worker creates a client for each request.
    sha: OnceLock<String>,
}

/// The scripts for one configuration. The first three are the operations of `batch.lua`.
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
        let clock = config.clock.unwrap_or(SERVER_CLOCK);
        let clock = include_str!("lua/clock.lua").replace(SERVER_CLOCK, clock);
        let common = [include_str!("lua/common.lua"), &clock].concat();
        let layout = config.dialect.layout();
        let dual = config.dual.map_or("", |it| it.name());
        let dual_layout = config.dual.map_or("false".to_owned(), |it| format!("'{}'", it.layout()));
        let settings =
            format!("local LAYOUT, DUAL, DUAL_LAYOUT = '{layout}', '{dual}', {dual_layout}\n");
        let holders =
            [&settings, include_str!("lua/layouts.lua"), include_str!("lua/holders.lua")].concat();
        let queue = [&holders, include_str!("lua/queue.lua")].concat();
        let capacity = [&queue, include_str!("lua/capacity.lua")].concat();
        let kv = include_str!("lua/kv.lua");
        // The early returns know only the plain layout.
        let early = |source| if layout == "string" && dual.is_empty() { source } else { "" };
        let acquire = [&capacity, include_str!("lua/acquire.lua")].concat();
        let batch = [
            include_str!("lua/common.lua"),
            include_str!("lua/batch.lua"),
            early(include_str!("lua/release_last.lua")),
            &clock,
            early(include_str!("lua/acquire_free.lua")),
            &acquire,
            include_str!("lua/release.lua"),
            include_str!("lua/batch_general.lua"),
        ];
        let batch = Script::new("acquire", &batch, false);
        let operation = |name, resend| Script { name, source: Arc::clone(&batch.source), resend };
        macro_rules! script {
            ($name:literal, $library:expr, resend: $resend:literal) => {
                Script::new(
                    $name,
                    &[&common, $library, include_str!(concat!("lua/", $name, ".lua"))],
                    $resend,
                )
            };
        }
        Self {
            acquire: operation("acquire", false),
            convert: operation("convert", false),
            release: operation("release", true),
            acquire_all: script!("acquire_all", &acquire, resend: false),
            heartbeat: script!("heartbeat", &queue, resend: true),
            renew: script!("renew", &holders, resend: true),
            transfer: script!("transfer", &queue, resend: true),
            force_release: script!("force_release", &queue, resend: false),
            resize: script!("resize", &capacity, resend: false),
            inspect: script!("inspect", &queue, resend: true),
            record_wait: script!("record_wait", "", resend: true),
            rate_limit: script!("rate_limit", "", resend: false),
            kv_cas: script!("kv_cas", kv, resend: false),
            kv_watch: script!("kv_watch", kv, resend: true),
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
    pub(crate) fn new(keys: impl IntoIterator<Item = impl Display>) -> Self {
        // Enough for an acquire, unless its name or note is long.
        let mut args = Cmd::with_capacity(24, 512);
        keys.into_iter().for_each(|key| args.write_arg_fmt(key));
        let key_count = args.args_iter().len();
        Self { key_count, args }
    }

    /// Appends an argument, or each element of a tuple.
    pub(crate) fn arg(mut self, arg: impl ToRedisArgs) -> Self {
        self.args.arg(arg);
        self
    }

    fn args(&self) -> impl Iterator<Item = &[u8]> {
        self.args.args_iter().filter_map(|arg| match arg {
            Arg::Simple(bytes) => Some(bytes),
            _ => None,
        })
    }
}

/// The replies to a batch of calls. Error replies are values.
pub(crate) struct Replies {
    pub(crate) values: Vec<Value>,
    /// Whether the calls were sent twice.
    pub(crate) resent: bool,
}

impl Script {
    pub(crate) fn new(name: &'static str, parts: &[&str], resend: bool) -> Self {
        let source = Source { text: parts.concat(), sha: OnceLock::new() };
        Self { name, source: Arc::new(source), resend }
    }

    fn sha(&self) -> &String {
        self.source.sha.get_or_init(|| redis::Script::new(&self.source.text).get_hash().to_owned())
    }

    /// Calls the script once per invocation, in one pipeline.
    ///
    /// Separate calls keep each one in one cluster slot. The connection merges them where that is safe.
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
            if with_source { ("EVAL", &self.source.text) } else { ("EVALSHA", self.sha()) };
        let mut cmd = Cmd::with_capacity(4 + invocation.args.args_iter().len(), 512);
        let mut args = invocation.args();
        cmd.arg((command, script, invocation.key_count));
        args.by_ref().take(invocation.key_count).for_each(|key| cmd.write_arg(key));
        cmd.arg(self.name);
        args.for_each(|arg| cmd.write_arg(arg));
        cmd
    }
}
