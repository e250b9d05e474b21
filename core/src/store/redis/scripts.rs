//! Assembles the Lua scripts, and calls them by their SHA-1.

use redis::{Cmd, ToRedisArgs, Value};

use super::error::Failure;
use super::transport::send_idempotent;
use super::{ConnectionRole, RedisConfig, Transport};
use crate::Result;

/// The expression that reads the clock in `common.lua`.
const SERVER_CLOCK: &str = "redis.call('TIME')";

/// One script.
pub(crate) struct Script {
    name: &'static str,
    source: String,
    sha: String,
    /// Whether a call may be repeated after a lost connection without the caller's knowledge.
    resend: bool,
}

/// The scripts for one configuration.
pub(super) struct Scripts {
    pub(super) acquire: Script,
    pub(super) heartbeat: Script,
    pub(super) renew: Script,
    pub(super) release: Script,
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
        let common = include_str!("lua/common.lua").replace(SERVER_CLOCK, clock);
        let (layout, dual) = (config.dialect.layout(), config.dual.map_or("", |it| it.name()));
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
        let acquire = [early(include_str!("lua/acquire_free.lua")), &capacity].concat();
        let release = [early(include_str!("lua/release_last.lua")), &queue].concat();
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
            acquire: script!("acquire", &acquire, resend: false),
            heartbeat: script!("heartbeat", &queue, resend: true),
            renew: script!("renew", &holders, resend: true),
            release: script!("release", &release, resend: true),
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
    pub(super) keys: Vec<String>,
    args: Vec<Vec<u8>>,
}

impl Invocation {
    pub(crate) fn new(keys: Vec<String>) -> Self {
        Self { keys, args: Vec::new() }
    }

    /// Appends an argument, or each element of a tuple.
    pub(crate) fn arg(mut self, arg: impl ToRedisArgs) -> Self {
        arg.write_redis_args(&mut self.args);
        self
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
        let source = parts.concat();
        Self { name, sha: redis::Script::new(&source).get_hash().to_owned(), source, resend }
    }

    /// Calls the script once per invocation, in one pipeline.
    ///
    /// Separate calls keep each one short and in one cluster slot, and confine an error to its lock.
    pub(crate) async fn call_each(
        &self,
        transport: &dyn Transport,
        role: ConnectionRole,
        invocations: &[Invocation],
    ) -> Result<Replies> {
        let mut replies = Replies { values: vec![Value::Nil; invocations.len()], resent: false };
        let (mut pending, mut load): (Vec<usize>, _) = ((0..invocations.len()).collect(), false);
        while let Some(&first) = pending.first() {
            // EVAL also loads the script for the calls that follow it. Proxies reject SCRIPT LOAD.
            let command =
                |index: &usize| self.command(&invocations[*index], load && *index == first);
            let commands = || pending.iter().map(command).collect();
            let (values, resent) = match self.resend {
                true => send_idempotent(transport, role, commands).await?,
                false => (transport.send(role, commands()).await?, false),
            };
            replies.resent |= resent;
            pending.iter().zip(values).for_each(|(index, value)| replies.values[*index] = value);
            let unknown =
                |index: usize| Failure::of(&replies.values[index]) == Some(Failure::NoScript);
            pending.retain(|index| unknown(*index) && !(load && *index == first));
            load = true;
        }
        Ok(replies)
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

    fn command(&self, Invocation { keys, args }: &Invocation, with_source: bool) -> Cmd {
        let (command, script) =
            if with_source { ("EVAL", &self.source) } else { ("EVALSHA", &self.sha) };
        let mut cmd = Cmd::with_capacity(4 + keys.len() + args.len(), 512);
        cmd.arg(command).arg(script).arg(keys.len()).arg(keys).arg(self.name).arg(args);
        cmd
    }
}
