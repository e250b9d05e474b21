//! Runs the steps of one scenario.

use std::collections::HashMap;
use std::process::Command;

use leasehold::Result;
use leasehold_ffi::{CompletionQueue, Handle, LeaseHandle, LockCall, Operation, Subscription};
use leasehold_testkit::deployments::Target;
use leasehold_testkit::proxy::{Fault, Proxy};
use leasehold_testkit::suite::Need;
use leasehold_testkit::{Process, binary};
use serde_json::{Value, json};

use super::messages::*;
use super::{Scenario, Step};
use crate::common::eventually;

/// The state of one scenario. All maps are keyed by the step's `who`.
#[derive(Default)]
pub(super) struct Runner {
    urls: [String; 2],
    /// The fault proxies between the first client and the store.
    proxies: Vec<Proxy>,
    clients: [Handle; 2],
    processes: HashMap<String, Process>,
    /// Each call, and whether it is an acquisition.
    calls: HashMap<String, (Operation, bool)>,
    pub(super) leases: HashMap<String, LeaseHandle>,
    tickets: HashMap<String, String>,
    pub(super) observers: HashMap<String, Subscription>,
}

pub(super) fn run(target: &Target<'_>, scenario: &Scenario) {
    let (first_url, proxies) = if scenario.needs.contains(&Need::Proxy) {
        target.behind_proxies()
    } else {
        (target.url().to_owned(), Vec::new())
    };
    let urls = [first_url, target.url().to_owned()];
    let clients = urls.each_ref().map(|url| connect(url).expect("a client"));
    // On a busy machine, connecting can take longer than a scenario's short waits.
    for client in &clients {
        eventually("the store responds", || call(client, "Ping", json!({})).is_ok());
    }
    let mut runner = Runner { urls, proxies, clients, ..Runner::default() };
    for (number, step) in (1..).zip(&scenario.steps) {
        let result = runner.run(step).unwrap_or_else(|error| match error.kind().code() {
            "CANCELLED" => "cancelled".into(),
            code => code.into(),
        });
        assert_eq!(result, step.expect, "step {number}: {step:?}");
    }
    // Neither closing nor dropping ends a lease, and its renewals would load the shared servers.
    runner.proxies.iter().for_each(|proxy| proxy.heal());
    runner.calls.values().for_each(|(operation, _)| operation.cancel());
    let releases: Vec<_> = runner.leases.values().map(LeaseHandle::release).collect();
    for release in releases {
        assert!(release.wait_timeout(TIMEOUT), "timed out");
    }
    for client in &runner.clients {
        call(client, "Close", json!({ "timeout": "0.2" })).expect("a response");
    }
}

pub(super) fn ok<T>(_: T) -> Value {
    "ok".into()
}

pub(super) fn duration(millis: Option<f64>) -> Option<String> {
    millis.map(|millis| (millis / 1000.0).to_string())
}

fn options(step: &Step) -> Value {
    json!({
        "shared": step.read, "permits": step.permits, "capacity": step.capacity,
        "ttl": duration(step.ttl), "wait": duration(step.wait), "renew": step.renew,
        "max_hold": duration(step.max_hold), "min_hold": duration(step.min_hold),
        "priority": step.priority, "deadlock_priority": step.deadlock_priority,
        "max_queue": step.max_queue, "note": step.note, "on_unavailable": step.on_unavailable,
    })
}

fn owner(step: &Step) -> Option<String> {
    step.owner.map(|id| format!("{id:x}"))
}

fn lock_spec(step: &Step, name: &str) -> Value {
    json!({ "name": name, "owner": owner(step), "options": options(step) })
}

fn lock_specs(step: &Step) -> Vec<Value> {
    step.locks.iter().map(|name| lock_spec(step, name)).collect()
}

impl Runner {
    /// Runs a step that has a result.
    fn run(&mut self, step: &Step) -> Result<Value> {
        let (client, name) = (self.client(step), &step.lock);
        let to_lease = |message, fields| call(&self.leases[&step.who].handle(), message, fields);
        match step.r#do.as_str() {
            "acquire" | "try" => self.start(step).and_then(|()| self.outcome(&step.who)),
            "outcome" => self.outcome(&step.who),
            "each" => self.each(step),
            "release" => Ok(release(&self.leases[&step.who])?.code().into()),
            "extend" => {
                to_lease("Extend", json!({ "ttl": duration(step.ttl.or(Some(0.0))) })).map(ok)
            }
            "check" => {
                to_lease("Check", json!({ "min_remaining": duration(Some(step.min)) })).map(ok)
            }
            "downgrade" => to_lease("Downgrade", json!({})).map(ok),
            "upgrade" => to_lease("Upgrade", json!({})).map(ok),
            "proclaim" => {
                to_lease("Proclaim", json!({ "value": step.value.as_deref().unwrap_or_default() }))
                    .map(ok)
            }
            "leave" => to_lease("LeaveBarrier", json!({ "wait": duration(step.wait) })).map(ok),
            "mode" => Ok(to_lease("DescribeLease", json!({}))?["mode"].take()),
            "degraded" => Ok(to_lease("DescribeLease", json!({}))?["degraded"].take()),
            "fencing_token" => self.leases[&step.who].fencing_token().map(ok),
            "held" => Ok(self.leases[&step.who].is_held().into()),
            "lost" => Ok(await_loss(&self.leases[&step.who]).into()),
            "detach" => {
                let ticket = to_lease("Detach", json!({}))?.as_str().expect("a ticket").to_owned();
                Ok(ok(self.tickets.insert(step.who.clone(), ticket)))
            }
            "resume" => self.resume(step),
            "force_release" => {
                let token = (!step.who.is_empty()).then(|| self.token(&step.who));
                let request = json!({ "name": name, "reason": "a test", "fencing_token": token, "foreign": false });
                call(&self.clients[1], "ForceRelease", request)
            }
            "request_result" => Ok(response(&self.calls[&step.who].0)?["status"].take()),
            "resize" => {
                let request = json!({ "name": name, "capacity": step.capacity, "new_capacity": step.permits });
                call(&client, "Resize", request).map(ok)
            }
            "count_down" => call(&self.latch(step)?, "CountDown", json!({ "count": step.count })),
            "count" => call(&self.latch(step)?, "LatchCount", json!({})),
            "connect" => connect(&step.url).map(ok),
            _ => self.run_recipe(step),
        }
    }

    /// Runs a step that has no result.
    pub(super) fn act(&mut self, step: &Step) -> Result<()> {
        let (client, who, name) = (self.client(step), step.who.clone(), &step.lock);
        let holder = step.holder.as_ref().map(|who| self.token(who));
        let is_expected = |leader: &Value| {
            leader["fencing_token"] == json!(holder) && leader["value"] == json!(step.value)
        };
        match step.r#do.as_str() {
            "start" => self.start(step)?,
            "cancel" => self.calls[&who].0.cancel(),
            "epoch" => {
                let details = call(&self.leases[&who].handle(), "DescribeLease", json!({}))?;
                let epoch = details["epoch"].as_u64();
                assert!(epoch.is_some() == holder.is_some() && epoch >= holder, "{epoch:?}");
            }
            "request_release" => {
                let reason = step.note.clone().unwrap_or_default();
                let request =
                    json!({ "name": name, "reason": reason, "grace_period": duration(step.wait) });
                let operation = start(&client, "RequestRelease", json!({ "request": request }));
                self.calls.insert(who, (operation, false));
            }
            "release_requested" => {
                let requests = subscribe(&self.leases[&who].handle(), "ReleaseRequests", json!({}));
                assert_eq!(next_event(&requests)["reason"], json!(step.note));
            }
            "observe" => {
                let changes = subscribe(&client, "LeaderChanges", json!({ "name": name }));
                self.observers.insert(who, changes);
            }
            // An observer may also report changes that the scenario does not name.
            "change" => while !is_expected(&next_event(&self.observers[&who])) {},
            "leader" => assert!(is_expected(&call(&client, "GetLeader", json!({ "name": name }))?)),
            "queued" => await_counts(&self.clients[1], name, |_, waiters| waiters == step.count),
            "free" => {
                await_counts(&self.clients[1], name, |holders, waiters| holders + waiters == 0)
            }
            "inspect" | "holders" => self.check_snapshot(step, holder),
            "fencing_tokens" => assert!(self.tokens(step).is_sorted_by(|a, b| a < b)),
            "partition" => {
                assert!(!self.proxies.is_empty(), "the scenario must need a proxy");
                self.proxies.iter().for_each(|proxy| proxy.set_all(Fault::BlackHole));
            }
            "heal" => self.proxies.iter().for_each(|proxy| proxy.heal()),
            "process" => self.start_process(step),
            "kill" => self.processes.get_mut(&who).expect("a process").kill(),
            "shutdown" => drop(call(&client, "Close", json!({ "timeout": "0.2" }))?),
            other => panic!("unknown step {other}"),
        }
        Ok(())
    }

    fn start(&mut self, step: &Step) -> Result<()> {
        let (lock, try_only, wait) =
            (lock_spec(step, &step.lock), step.r#do == "try", duration(step.wait));
        let acquire = |name, fields: Value| start_acquisition(&self.client(step), name, fields);
        let operation = if step.latch.is_some() {
            start(&self.latch(step)?, "AwaitLatch", json!({ "wait": wait }))
        } else if let Some(value) = &step.value {
            acquire("Campaign", json!({ "lock": lock, "value": value, "try_only": try_only }))
        } else if let Some(parties) = step.parties {
            acquire("EnterBarrier", json!({ "lock": lock, "parties": parties }))
        } else if !step.locks.is_empty() {
            acquire(
                "AcquireAll",
                json!({ "locks": lock_specs(step), "wait": wait, "try_only": try_only }),
            )
        } else {
            let mut source = self.client(step);
            if step.batched {
                source = open(&source, "OpenBatcher", json!({}))?;
            }
            let options = json!({ "options": options(step) });
            source.lock(&LockCall {
                name: &step.lock,
                options: Some(&open(&Handle::default(), "ParseOptions", options)?),
                owner: owner(step).as_deref(),
                wait: None,
                try_only,
            })
        };
        self.calls.insert(step.who.clone(), (operation, step.latch.is_none()));
        Ok(())
    }

    fn outcome(&mut self, who: &str) -> Result<Value> {
        let (operation, true) = &self.calls[who] else {
            return response(&self.calls[who].0).map(ok);
        };
        let Some(lease) = lease(operation)? else { return Ok("busy".into()) };
        self.leases.insert(who.to_owned(), lease);
        Ok("held".into())
    }

    fn resume(&mut self, step: &Step) -> Result<Value> {
        let holder = step.holder.as_ref().expect("a holder");
        let ticket = self.tickets[holder].clone() + step.value.as_deref().unwrap_or_default();
        let operation =
            start_acquisition(&self.client(step), "Resume", json!({ "ticket": ticket }));
        self.leases.insert(step.who.clone(), lease(&operation)?.expect("a lease"));
        assert_eq!(self.token(&step.who), self.token(holder));
        Ok("held".into())
    }

    fn each(&mut self, step: &Step) -> Result<Value> {
        let message = json!({ "locks": lock_specs(step) });
        let all = lease(&start_acquisition(&self.client(step), "TryAcquireEach", message))?
            .expect("results");
        let results = call(&all.handle(), "EachResults", json!({}))?;
        let results = results.as_array().expect("a list").iter().zip(&step.locks);
        let outcome = |(result, name): (&Value, &String)| match result["part"].as_u64() {
            Some(part) => {
                self.leases
                    .insert(format!("{}.{name}", step.who), all.parts()[part as usize].clone());
                "held".to_owned()
            }
            None => result["error"]["code"].as_str().unwrap_or("busy").to_owned(),
        };
        Ok(results.map(outcome).collect())
    }

    fn check_snapshot(&self, step: &Step, holder: Option<u64>) {
        let lock = inspect(&self.clients[1], &step.lock);
        let holders = lock["holders"].as_array().expect("a list");
        let mut tokens: Vec<_> =
            holders.iter().filter_map(|it| it["fencing_token"].as_u64()).collect();
        if step.r#do == "holders" {
            tokens.sort_unstable();
            assert_eq!(
                (tokens, &lock["holder_count"]),
                (self.tokens(step), &json!(step.order.len()))
            );
            return;
        }
        assert_eq!(
            (tokens.first().copied(), &lock["waiter_count"]),
            (holder, &json!(step.waiting))
        );
        if let Some(note) = &step.note {
            assert_eq!(holders[0]["client"]["note"], **note);
        }
    }

    fn start_process(&mut self, step: &Step) {
        let mut command = Command::new(binary("leasehold-testkit", "holder"));
        let ttl = step.ttl.unwrap_or(30_000.0).to_string();
        let process = Process::start(command.args([&self.urls[1], &step.lock, &ttl]));
        if step.expect == "held" {
            process.wait_for("granted");
        }
        self.processes.insert(step.who.clone(), process);
    }

    fn latch(&self, step: &Step) -> Result<Handle> {
        open(&self.client(step), "OpenLatch", json!({ "name": step.lock, "count": step.latch }))
    }

    pub(super) fn client(&self, step: &Step) -> Handle {
        self.clients[step.client.unwrap_or(1) - 1].clone()
    }

    fn token(&self, who: &str) -> u64 {
        self.leases[who].fencing_token().expect("a token")
    }

    fn tokens(&self, step: &Step) -> Vec<u64> {
        step.order.iter().map(|who| self.token(who)).collect()
    }
}

pub(super) fn await_loss(lease: &LeaseHandle) -> Option<&'static str> {
    let (sender, lost) = std::sync::mpsc::channel();
    lease.notify_lost(&CompletionQueue::with_callback(move || _ = sender.send(())), 0);
    lost.recv_timeout(TIMEOUT).expect("a loss");
    lease.lost_reason()
}
