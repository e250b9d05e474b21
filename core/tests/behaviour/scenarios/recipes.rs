//! The steps for the rate limiter, jobs, the cache, sagas and the service registry.

use leasehold::Result;
use leasehold_ffi::{Handle, LeaseHandle, LockCall};
use serde_json::{Value, json};

use super::Step;
use super::messages::*;
use super::runner::{Runner, await_loss, duration, ok};

impl Runner {
    /// Runs a recipe's step, and passes any other step on.
    pub(super) fn run_recipe(&mut self, step: &Step) -> Result<Value> {
        let (client, who) = (self.client(step), step.who.clone());
        let name = json!({ "name": step.lock });
        let metadata = json!([{ "key": "value", "value": step.value }]);
        match step.r#do.as_str() {
            "rate" | "peek" | "reset" => use_limiter(&client, step),
            "run_once" => run_once(&client, step),
            "schedule" => run_schedule(&client, step),
            "last_run" => {
                Ok(call(&client, "JobLastRun", name)?["status"].as_str().unwrap_or("none").into())
            }
            "cached" | "write_through" | "invalidate" => use_cache(&client, step),
            "saga" | "recover" => run_sagas(&client, step),
            "register" => {
                let request = json!({ "name": step.lock, "id": who, "metadata": metadata });
                let lease = acquire(&client, "ServiceRegister", request)?.expect("a lease");
                self.leases.insert(who, lease);
                Ok("held".into())
            }
            "set_metadata" => {
                let request = json!({ "metadata": metadata });
                call(&self.leases[&who].handle(), "ServiceSetMetadata", request).map(ok)
            }
            "instances" => Ok(describe(&call(&client, "ServiceList", name)?).into()),
            "watch" => {
                self.observers.insert(who, subscribe(&client, "ServiceChanges", name));
                Ok(Value::Null)
            }
            "watched" => {
                while describe(&next_event(&self.observers[&who])) != step.order {}
                Ok(Value::Null)
            }
            _ => self.act(step).map(|()| step.expect.clone()),
        }
    }
}

fn acquire(handle: &Handle, name: &str, request: Value) -> Result<Option<LeaseHandle>> {
    lease(&start_acquisition(handle, name, request))
}

/// Sends the outcome of a user's function, and releases its lease.
fn report(lease: &LeaseHandle, name: &str, outcome: Value) -> Result<()> {
    call(&lease.handle(), name, outcome)?;
    release(lease).map(drop)
}

fn thrown(message: &str) -> Value {
    json!({ "type_name": "Failed", "message": message })
}

/// Reports that a function has failed with the step's `note`, or returned its `value`.
fn produce(lease: &LeaseHandle, step: &Step) -> Result<()> {
    match &step.note {
        Some(note) => {
            report(lease, "ReportError", json!({ "error": thrown(note), "permanent": false }))
        }
        None => report(lease, "ReportValue", json!({ "value": step.value })),
    }
}

/// Acquires lock `name` in a function that runs under `enclosing`.
fn lock_under(client: &Handle, enclosing: &LeaseHandle, name: &str) -> Result<()> {
    let call = LockCall { name, options: None, owner: None, wait: None, try_only: false };
    lease(&client.under([enclosing.clone()]).lock(&call)).map(drop)
}

fn use_limiter(client: &Handle, step: &Step) -> Result<Value> {
    let spec = json!({
        "name": step.lock, "limit": step.capacity, "window": duration(step.period),
        "algorithm": step.algorithm,
    });
    let (limiter, weight) = (open(client, "OpenRateLimiter", spec)?, step.count);
    let mut decision = match (step.r#do.as_str(), duration(step.wait)) {
        ("reset", _) => return call(&limiter, "RateLimiterReset", json!({})).map(ok),
        ("peek", _) => call(&limiter, "RateLimiterPeek", json!({ "weight": weight }))?,
        (_, None) => call(&limiter, "RateLimiterTryAcquire", json!({ "weight": weight }))?,
        (_, wait) => {
            call(&limiter, "RateLimiterAcquire", json!({ "weight": weight, "wait": wait }))?
        }
    };
    Ok(if decision["allowed"] == true { decision["remaining"].take() } else { "denied".into() })
}

fn open_job(client: &Handle, step: &Step) -> Result<Handle> {
    let spec = json!({ "name": step.lock, "cron": step.cron, "every": duration(step.period) });
    open(client, "OpenJob", spec)
}

fn run_once(client: &Handle, step: &Step) -> Result<Value> {
    let Some(tick) = acquire(&open_job(client, step)?, "JobTryTick", json!({}))? else {
        return Ok("skipped".into());
    };
    let is_recursive = step.function == "takes_own_lock";
    let result = if is_recursive { lock_under(client, &tick, &step.lock) } else { Ok(()) };
    produce(&tick, step)?;
    result.map(|()| if step.note.is_some() { "failed" } else { "ran" }.into())
}

fn run_schedule(client: &Handle, step: &Step) -> Result<Value> {
    let job = open_job(client, step)?;
    let mut calls = 0;
    while let Some(tick) = acquire(&job, "JobNextTick", json!({}))? {
        calls += 1;
        if calls == step.count && step.function == "cancels" {
            call(&job, "JobCancel", json!({}))?;
            await_loss(&tick);
        } else if calls == step.count {
            call(&job, "JobStop", json!({}))?;
        }
        produce(&tick, step)?;
    }
    assert_eq!(calls, step.count);
    Ok("ok".into())
}

fn use_cache(client: &Handle, step: &Step) -> Result<Value> {
    let cache = open(client, "CacheOpen", json!({ "name": step.lock, "ttl": "1h" }))?;
    let key = || json!({ "key": "k" });
    let is_undecodable =
        |value: Option<&str>| step.function == "undecodable" && value == Some("old");
    let begin_load = |cache: &Handle, undecodable: &Value| {
        let request = json!({ "undecodable": undecodable, "error": thrown("old") });
        acquire(&open(cache, "CacheOpenMiss", key())?, "CacheBeginLoad", request)
    };
    let lease = match step.r#do.as_str() {
        "invalidate" => return call(&cache, "CacheInvalidate", key()).map(ok),
        "write_through" => acquire(&cache, "CacheBeginWrite", key())?,
        _ => match call(&cache, "CacheGet", key())? {
            entry if entry.is_null() || is_undecodable(entry["value"].as_str()) => {
                begin_load(&cache, &entry["value"])?
            }
            entry => return Ok(entry["value"].as_str().unwrap_or("absent").into()),
        },
    };
    let lease = lease.expect("a lease");
    if step.function == "takes_own_lock" {
        let result = begin_load(&cache.under([lease.clone()]), &Value::Null);
        return release(&lease).and(result).map(ok);
    }
    if is_undecodable(step.value.as_deref()) {
        report(&lease, "ReportUnencodable", json!({ "error": thrown("old") }))?;
        return Ok("failed".into());
    }
    produce(&lease, step)?;
    Ok(if step.note.is_some() { "failed" } else { step.value.as_deref().unwrap_or("absent") }
        .into())
}

fn run_sagas(client: &Handle, step: &Step) -> Result<Value> {
    let timeout = (step.function == "late").then_some("2s");
    let spec = |name| json!({ "name": name, "has_compensation": true, "timeout": timeout });
    let steps: Vec<_> = step.locks.iter().map(spec).collect();
    let saga = open(client, "OpenSaga", json!({ "name": step.lock, "steps": steps }))?;
    let mut log = Vec::new();
    let mut drive = |run: LeaseHandle| {
        let result = drive_saga(client, step, &run, &mut log);
        release(&run).and(result)
    };
    if step.r#do == "recover" {
        let recovery = open(&saga, "OpenSagaRecovery", json!({}))?;
        while let Some(run) = acquire(&recovery, "NextRecoveredSaga", json!({}))? {
            drive(run)?;
        }
    } else {
        let locks: Vec<_> =
            step.locks.iter().map(|it| json!({ "step": it, "names": [it] })).collect();
        let request = json!({ "id": step.who, "input": "old", "locks": locks });
        drive(acquire(&saga, "StartSaga", request)?.expect("a run"))?;
    }
    Ok(log.into())
}

fn drive_saga(client: &Handle, step: &Step, run: &LeaseHandle, log: &mut Vec<Value>) -> Result<()> {
    while let Some(task) = acquire(&run.handle(), "NextSagaTask", json!({}))? {
        if step.function == "undecodable" {
            report(&task, "ReportUndecodable", json!({ "error": thrown("old") }))?;
            continue;
        }
        let context = call(&task.handle(), "DescribeSagaTask", json!({}))?;
        let name = context["step"].as_str().expect("a step");
        if context["is_compensation"] == true {
            log.push(format!("undo {name}").into());
            report(&task, "ReportValue", json!({}))?;
        } else {
            log.push(name.into());
            run_action(client, step, &task, name)?;
        }
    }
    let outcome = call(&run.handle(), "GetSagaOutcome", json!({}))?;
    log.extend(outcome.get("state").cloned());
    Ok(())
}

fn run_action(client: &Handle, step: &Step, task: &LeaseHandle, name: &str) -> Result<()> {
    let error = thrown(name);
    match step.function.as_str() {
        "unencodable" => return report(task, "ReportUnencodable", json!({ "error": error })),
        "takes_own_lock" if lock_under(client, task, name).is_err() => {
            return report(task, "ReportError", json!({ "error": error, "permanent": false }));
        }
        "late" => drop(await_loss(task)),
        _ => {}
    }
    if step.note.as_deref() == Some(name) {
        return report(task, "ReportError", json!({ "error": error, "permanent": true }));
    }
    report(task, "ReportValue", json!({}))
}

fn describe(instances: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let entry = |it: &Value| format!("{}={}", text(&it["id"]), text(&it["metadata"][0]["value"]));
    let mut entries: Vec<_> = instances.as_array().expect("a list").iter().map(entry).collect();
    entries.sort();
    entries
}
