//! The steps for the rate limiter, jobs, the cache, sagas and the service registry.

use leasehold::Result;
use leasehold_ffi::{Handle, LeaseHandle};
use serde_json::{Value, json};

use super::Step;
use super::messages::*;
use super::runner::{Runner, duration, ok};

impl Runner {
    /// Runs a recipe's step, and passes any other step on.
    pub(super) fn run_recipe(&mut self, step: &Step) -> Result<Value> {
        let (client, who) = (self.client(step), step.who.clone());
        let name = json!({ "name": step.lock });
        let metadata = json!([{ "key": "value", "value": step.value }]);
        match step.r#do.as_str() {
            "rate" => take_permits(&client, step),
            "run_once" => run_tick(&open_job(&client, step)?, "JobTryTick", step),
            "schedule" => {
                let job = open_job(&client, step)?;
                (0..step.count).try_for_each(|_| run_tick(&job, "JobNextTick", step).map(drop))?;
                Ok("ok".into())
            }
            "last_run" => {
                Ok(call(&client, "JobLastRun", name)?["status"].as_str().unwrap_or("none").into())
            }
            "cached" | "write_through" | "invalidate" => use_cache(&client, step),
            "saga" => run_saga(&client, step),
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

fn take_permits(client: &Handle, step: &Step) -> Result<Value> {
    let spec = json!({
        "name": step.lock, "limit": step.capacity, "window": duration(step.period),
        "algorithm": step.algorithm,
    });
    let (limiter, weight) = (open(client, "OpenRateLimiter", spec)?, step.count);
    let mut decision = match duration(step.wait) {
        None => call(&limiter, "RateLimiterTryAcquire", json!({ "weight": weight }))?,
        wait => call(&limiter, "RateLimiterAcquire", json!({ "weight": weight, "wait": wait }))?,
    };
    Ok(if decision["allowed"] == true { decision["remaining"].take() } else { "denied".into() })
}

fn open_job(client: &Handle, step: &Step) -> Result<Handle> {
    let spec = json!({ "name": step.lock, "cron": step.cron, "every": duration(step.period) });
    open(client, "OpenJob", spec)
}

fn run_tick(job: &Handle, message: &str, step: &Step) -> Result<Value> {
    let Some(tick) = acquire(job, message, json!({}))? else { return Ok("skipped".into()) };
    report(&tick, "JobReport", json!({ "error": step.note }))?;
    Ok(if step.note.is_some() { "failed" } else { "ran" }.into())
}

fn use_cache(client: &Handle, step: &Step) -> Result<Value> {
    let cache = open(client, "CacheOpen", json!({ "name": step.lock, "ttl": "1h" }))?;
    let key = || json!({ "key": "k" });
    let lease = match step.r#do.as_str() {
        "invalidate" => return call(&cache, "CacheInvalidate", key()).map(ok),
        "write_through" => acquire(&cache, "CacheBeginWrite", key())?,
        _ => match call(&cache, "CacheGet", key())? {
            Value::Null => {
                acquire(&open(&cache, "CacheOpenMiss", key())?, "CacheBeginLoad", json!({}))?
            }
            entry => return Ok(entry["value"].as_str().unwrap_or("absent").into()),
        },
    };
    let lease = lease.expect("a lease");
    if let Some(error) = &step.note {
        return report(&lease, "CacheFail", json!({ "error": error })).map(|()| "failed".into());
    }
    report(&lease, "CacheStore", json!({ "value": step.value }))?;
    Ok(step.value.as_deref().unwrap_or("absent").into())
}

fn run_saga(client: &Handle, step: &Step) -> Result<Value> {
    let (steps, locks): (Vec<_>, Vec<_>) = (step.locks.iter())
        .map(|it| {
            (json!({ "name": it, "has_compensation": true }), json!({ "step": it, "names": [it] }))
        })
        .unzip();
    let saga = open(client, "OpenSaga", json!({ "name": step.lock, "steps": steps }))?;
    let request = json!({ "id": step.who, "input": "", "locks": locks });
    let run = acquire(&saga, "StartSaga", request)?.expect("a run");
    let mut log = Vec::new();
    while let Some(task) = acquire(&run.handle(), "NextSagaTask", json!({}))? {
        let context = call(&task.handle(), "DescribeSagaTask", json!({}))?;
        let name = context["step"].as_str().expect("a step");
        let undo = context["is_compensation"] == true;
        log.push(if undo { format!("undo {name}").into() } else { Value::from(name) });
        if !undo && step.note.as_deref() == Some(name) {
            report(&task, "FailSagaTask", json!({ "error": "a test", "permanent": true }))?;
        } else {
            report(&task, "CompleteSagaTask", json!({}))?;
        }
    }
    log.push(call(&run.handle(), "GetSagaRunStatus", json!({}))?["state"].take());
    release(&run).map(|_| log.into())
}

fn describe(instances: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let entry = |it: &Value| format!("{}={}", text(&it["id"]), text(&it["metadata"][0]["value"]));
    let mut entries: Vec<_> = instances.as_array().expect("a list").iter().map(entry).collect();
    entries.sort();
    entries
}
