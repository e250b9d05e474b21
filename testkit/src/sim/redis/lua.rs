//! Runs scripts in a real Lua 5.1, the interpreter that Redis embeds.
//!
//! Values are converted as in Redis. In a script's result, numbers are truncated to integers,
//! `false` and nil become null, an array ends at its first nil, and a table with `err` is an error.
//! A number that is passed to a command is formatted with `%.17g`.
//!
//! All servers on a thread share one interpreter. Globals are read-only, as in Redis.

use std::cell::RefCell;
use std::collections::BTreeMap;

use mlua::{Function, Lua, LuaOptions, MultiValue, StdLib, Table, Value};
use sha1::{Digest, Sha1};

use super::engine::{Engine, check_arity, find};
use super::{Reply, number};

const PRELUDE: &str = include_str!("prelude.lua");
/// The standard Lua globals that scripts can use.
const GLOBALS: [&str; 21] = [
    "assert",
    "collectgarbage",
    "error",
    "getmetatable",
    "ipairs",
    "math",
    "next",
    "pairs",
    "pcall",
    "rawequal",
    "rawget",
    "rawset",
    "select",
    "setmetatable",
    "string",
    "table",
    "tonumber",
    "tostring",
    "type",
    "unpack",
    "xpcall",
];
const CHUNK_NAME: &str = "@user_script";

thread_local! {
    static INTERPRETER: RefCell<Option<Interpreter>> = const { RefCell::new(None) };
    /// The engine of the running script, swapped in so that `redis.call` can reach it.
    static CURRENT_ENGINE: RefCell<Engine> = RefCell::new(Engine::default());
}

struct Interpreter {
    lua: Lua,
    globals: Table,
    environment: Table,
    run: Function,
    compiled: BTreeMap<Vec<u8>, Function>,
    /// Digests by script source. A lookup costs about 1% of hashing the script again.
    sha_cache: BTreeMap<Vec<u8>, Vec<u8>>,
    runs: u32,
}

/// Script runs between full garbage collections. Incremental collection is slower.
const RUNS_PER_GC: u32 = 1000;

/// Returns the hex-encoded SHA-1 of `script`, which identifies it in EVALSHA.
#[must_use]
pub fn sha1hex(script: &[u8]) -> Vec<u8> {
    Sha1::digest(script).iter().flat_map(|byte| format!("{byte:02x}").into_bytes()).collect()
}

/// Like [`sha1hex`], but cached, because clients resend their scripts after every flush.
pub(super) fn cached_sha1hex(script: &[u8]) -> Vec<u8> {
    with_interpreter(|interpreter| match interpreter.sha_cache.get(script) {
        Some(sha) => sha.clone(),
        None => interpreter.sha_cache.entry(script.to_vec()).or_insert(sha1hex(script)).clone(),
    })
}

/// Runs `script`, whose digest is `sha`, against `engine`.
pub(super) fn run(
    engine: &mut Engine,
    script: &[u8],
    sha: &[u8],
    keys: &[Vec<u8>],
    argv: &[Vec<u8>],
) -> Reply {
    with_interpreter(|interpreter| {
        interpreter.runs += 1;
        if interpreter.runs.is_multiple_of(RUNS_PER_GC) {
            let _ = interpreter.lua.gc_collect();
        }
        let function = match interpreter.compile(script, sha) {
            Ok(function) => function,
            Err(error) => return error,
        };
        CURRENT_ENGINE.with_borrow_mut(|current| std::mem::swap(current, engine));
        let reply = interpreter.run(&function, sha, keys, argv);
        CURRENT_ENGINE.with_borrow_mut(|current| std::mem::swap(current, engine));
        reply.unwrap_or_else(|error| Reply::error(format!("ERR {error}")))
    })
}

/// Compiles `script` without running it, failing with Redis's error message.
pub(super) fn check_syntax(script: &[u8], sha: &[u8]) -> Result<(), Reply> {
    with_interpreter(|interpreter| interpreter.compile(script, sha).map(|_| ()))
}

#[allow(clippy::expect_used, reason = "the simulator cannot run without an interpreter")]
fn with_interpreter<T>(f: impl FnOnce(&mut Interpreter) -> T) -> T {
    INTERPRETER.with_borrow_mut(|slot| {
        let interpreter =
            slot.get_or_insert_with(|| Interpreter::new().expect("create the Lua interpreter"));
        f(interpreter)
    })
}

impl Interpreter {
    fn new() -> mlua::Result<Self> {
        // mlua's replacement for pcall would turn errors into userdata.
        let options = LuaOptions::new().catch_rust_panics(false);
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, options)?;
        let globals = lua.create_table()?;
        for name in GLOBALS {
            globals.set(name, lua.globals().get::<Value>(name)?)?;
        }
        // `math.random` would make simulations nondeterministic.
        globals.get::<Table>("math")?.set("random", Value::Nil)?;
        globals.set("_VERSION", "Lua 5.1")?;
        lua.gc_stop();
        let environment = lua.create_table()?;
        let host = lua.create_table()?;
        host.set("globals", &globals)?;
        host.set("environment", &environment)?;
        host.set("pcall", lua.create_function(redis_pcall)?)?;
        host.set("call", lua.create_function(redis_call)?)?;
        host.set("position", lua.create_function(|lua, ()| Ok(position(lua)))?)?;
        host.set("unwrap_error", lua.create_function(unwrap_error)?)?;
        host.set(
            "error_table",
            lua.create_function(|lua, text: mlua::LuaString| error_table(lua, &text.as_bytes()))?,
        )?;
        let hex = |lua: &Lua, text: mlua::LuaString| lua.create_string(sha1hex(&text.as_bytes()));
        host.set("sha1hex", lua.create_function(hex)?)?;
        let run = lua.load(PRELUDE).set_name("=prelude").call::<Function>(host)?;
        let (compiled, sha_cache) = (BTreeMap::new(), BTreeMap::new());
        Ok(Self { lua, globals, environment, run, compiled, sha_cache, runs: 0 })
    }

    fn compile(&mut self, script: &[u8], sha: &[u8]) -> Result<Function, Reply> {
        if let Some(function) = self.compiled.get(sha) {
            return Ok(function.clone());
        }
        let chunk = self.lua.load(script).set_name(CHUNK_NAME);
        let function = chunk.set_environment(self.environment.clone()).into_function();
        let function = function.map_err(|error| {
            let text = match &error {
                mlua::Error::SyntaxError { message, .. } => message.clone(),
                other => other.to_string(),
            };
            Reply::error(format!("ERR Error compiling script (new function): {text}"))
        })?;
        self.compiled.insert(sha.to_vec(), function.clone());
        Ok(function)
    }

    fn run(
        &self,
        function: &Function,
        sha: &[u8],
        keys: &[Vec<u8>],
        argv: &[Vec<u8>],
    ) -> mlua::Result<Reply> {
        let strings = |items: &[Vec<u8>]| {
            let items: mlua::Result<Vec<_>> =
                items.iter().map(|text| self.lua.create_string(text)).collect();
            self.lua.create_sequence_from(items?)
        };
        self.globals.set("KEYS", strings(keys)?)?;
        self.globals.set("ARGV", strings(argv)?)?;
        let (ok, value): (bool, Value) = self.run.call(function)?;
        if ok {
            return to_reply(&value);
        }
        let Value::Table(error) = value else {
            return Ok(Reply::error("ERR the error handler did not return a table"));
        };
        let mut text = error.get::<mlua::LuaString>("err")?.as_bytes().to_vec();
        if let (Ok(source), Ok(line)) = (error.get::<String>("source"), error.get::<i64>("line")) {
            let sha = String::from_utf8_lossy(sha);
            text.extend(format!(" script: {sha}, on {source}:{line}.").into_bytes());
        }
        Ok(Reply::Error(text))
    }
}

/// Returns the source name and line of the script's innermost stack frame.
fn position(lua: &Lua) -> (Option<String>, Option<usize>) {
    (1..)
        .map_while(|level| {
            lua.inspect_stack(level, |frame| {
                let source = frame.source().source.map(|name| name.into_owned());
                (source, frame.current_line())
            })
        })
        .find(|(source, _)| source.as_deref() == Some(CHUNK_NAME))
        .unwrap_or_default()
}

/// Builds an `{err = …}` table. Adds the code `ERR` unless `text` has the form `-CODE message`.
fn error_table(lua: &Lua, text: &[u8]) -> mlua::Result<Table> {
    let text = text.trim_ascii_end();
    let message = match text.strip_prefix(b"-") {
        Some(rest) if rest.contains(&b' ') => rest.to_vec(),
        rest => [b"ERR ", rest.unwrap_or(text)].concat(),
    };
    let table = lua.create_table()?;
    table.set("err", lua.create_string(message)?)?;
    Ok(table)
}

/// Implements `redis.call`, which returns the reply or raises its error.
///
/// If this were written in Lua, `return redis.call(…)` would be a tail call, and errors would lose
/// the script's line number.
fn redis_call(lua: &Lua, values: MultiValue) -> mlua::Result<Value> {
    let reply = redis_pcall(lua, values)?;
    if let Value::Table(table) = &reply
        && let Value::String(text) = table.raw_get::<Value>("err")?
    {
        return Err(mlua::Error::external(CallError(text.as_bytes().to_vec())));
    }
    Ok(reply)
}

/// An error that `redis.call` raised.
#[derive(Debug)]
struct CallError(Vec<u8>);

impl std::fmt::Display for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0.escape_ascii())
    }
}

impl std::error::Error for CallError {}

/// Converts a [`CallError`] to the table that a script expects to catch. Returns other values
/// unchanged.
fn unwrap_error(lua: &Lua, failure: Value) -> mlua::Result<Value> {
    let Value::Error(error) = &failure else { return Ok(failure) };
    let Some(call_error) = error.downcast_ref::<CallError>() else { return Ok(failure) };
    let table = lua.create_table()?;
    table.set("err", lua.create_string(&call_error.0)?)?;
    Ok(Value::Table(table))
}

/// Implements `redis.pcall`, which returns errors as a table with an `err` field.
fn redis_pcall(lua: &Lua, values: MultiValue) -> mlua::Result<Value> {
    let reject = |text: &str| error_table(lua, text.as_bytes()).map(Value::Table);
    let mut args = Vec::with_capacity(values.len());
    for value in &values {
        args.push(match value {
            Value::String(text) => text.as_bytes().to_vec(),
            Value::Integer(number) => number.to_string().into_bytes(),
            Value::Number(number) => number::format(*number).into_bytes(),
            _ => return reject("Lua redis lib command arguments must be strings or integers"),
        });
    }
    let Some(name) = args.first() else {
        return reject("Please specify at least one argument for this redis lib call");
    };
    let Some(command) = find(name) else {
        return reject("Unknown Redis command called from script");
    };
    if check_arity(command, args.len()).is_err() {
        return reject("Wrong number of args calling Redis command from script");
    }
    let reply = CURRENT_ENGINE.with_borrow_mut(|engine| engine.run(command, &args));
    to_lua(lua, &reply)
}

fn to_lua(lua: &Lua, reply: &Reply) -> mlua::Result<Value> {
    let single_field = |field: &str, text: &[u8]| {
        let table = lua.create_table_with_capacity(0, 1)?;
        table.raw_set(field, lua.create_string(text)?)?;
        Ok(Value::Table(table))
    };
    match reply {
        Reply::Status(text) => single_field("ok", text),
        Reply::Error(text) => single_field("err", text),
        Reply::Int(number) => Ok(Value::Integer(*number)),
        Reply::Bulk(bytes) => lua.create_string(bytes).map(Value::String),
        Reply::Null | Reply::NullArray => Ok(Value::Boolean(false)),
        Reply::Double(score) => lua.create_string(number::format(*score)).map(Value::String),
        Reply::Array(items) | Reply::Push(items) => {
            let table = lua.create_table_with_capacity(items.len(), 0)?;
            for item in items {
                table.raw_push(to_lua(lua, item)?)?;
            }
            Ok(Value::Table(table))
        }
        Reply::Scored(items) => to_lua(lua, &Reply::Array(super::reply::flatten_scored(items))),
        Reply::Map(pairs) => {
            let table = lua.create_table_with_capacity(pairs.len() * 2, 0)?;
            for (key, value) in pairs {
                table.raw_push(to_lua(lua, key)?)?;
                table.raw_push(to_lua(lua, value)?)?;
            }
            Ok(Value::Table(table))
        }
    }
}

#[allow(clippy::cast_possible_truncation, reason = "Redis also casts to long long")]
fn to_reply(value: &Value) -> mlua::Result<Reply> {
    Ok(match value {
        Value::String(text) => Reply::Bulk(text.as_bytes().to_vec()),
        Value::Integer(number) => Reply::Int(*number),
        Value::Number(number) => Reply::Int(*number as i64),
        Value::Boolean(true) => Reply::Int(1),
        Value::Table(table) => {
            if let Value::String(text) = table.raw_get::<Value>("err")? {
                return Ok(Reply::Error(text.as_bytes().to_vec()));
            }
            if let Value::String(text) = table.raw_get::<Value>("ok")? {
                return Ok(Reply::Status(text.as_bytes().to_vec()));
            }
            let mut items = Vec::new();
            loop {
                match table.raw_get::<Value>(items.len() + 1)? {
                    Value::Nil => break,
                    item => items.push(to_reply(&item)?),
                }
            }
            Reply::Array(items)
        }
        _ => Reply::Null,
    })
}
