//! The core's clock, randomness and executor, on the functions of `src/host.ts`.
//!
//! The core requires `Send`, which JavaScript values are not. [`SendWrapper`] provides it safely,
//! because the module runs on one thread.

use std::sync::Arc;
use std::time::Duration;

use js_sys::{Function, Promise};
use leasehold::BoxFuture;
use leasehold::raw::{BootTime, Clock, Env, Executor, Rng, Timestamp};
use send_wrapper::SendWrapper;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::{JsFuture, spawn_local};

/// Timers stop during system suspend, so a long sleep checks the clock at this interval.
const MAX_SLEEP: Duration = Duration::from_secs(1);

#[wasm_bindgen(raw_module = "../host.js")]
extern "C" {
    /// Asynchronous work that can be cancelled.
    pub(crate) type Task;
    #[wasm_bindgen(method, getter)]
    fn result(this: &Task) -> Promise;
    #[wasm_bindgen(method)]
    fn cancel(this: &Task);

    #[wasm_bindgen(js_name = elapsedMillis)]
    fn elapsed_millis() -> f64;
    #[wasm_bindgen(js_name = wallMicros)]
    fn wall_micros() -> f64;
    #[wasm_bindgen(js_name = fillRandom)]
    fn fill_random(bytes: &mut [u8]);
    fn sleep(millis: f64) -> Task;
    pub(crate) fn defer(callback: &Function);
    #[wasm_bindgen(js_name = hostName)]
    fn host_name() -> String;
    #[wasm_bindgen(js_name = processId)]
    fn process_id() -> u32;
    #[wasm_bindgen(js_name = reportPanic)]
    pub(crate) fn report_panic(message: &str);
}

/// Awaits `task`, and cancels it if the future is dropped first.
pub(crate) async fn run(task: Task) -> Result<JsValue, JsValue> {
    struct CancelOnDrop(Option<Task>);

    impl Drop for CancelOnDrop {
        fn drop(&mut self) {
            self.0.iter().for_each(Task::cancel);
        }
    }

    let result = JsFuture::from(task.result());
    let mut guard = CancelOnDrop(Some(task));
    let result = result.await;
    guard.0 = None;
    result
}

struct Host;

pub(crate) fn env() -> Env {
    Env::new(Arc::new(Host), Arc::new(Host), Arc::new(Host))
}

impl Clock for Host {
    fn now(&self) -> BootTime {
        BootTime::from_nanos((elapsed_millis() * 1e6) as u64)
    }

    fn timestamp(&self) -> Timestamp {
        Timestamp { now: self.now(), wall_us: wall_micros() as u64 }
    }
}

impl Rng for Host {
    fn fill(&self, bytes: &mut [u8]) {
        fill_random(bytes);
    }
}

impl Executor for Host {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        spawn_local(task);
    }

    /// There is no other thread, so a blocked event loop stops renewals.
    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        spawn_local(task);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        Box::pin(SendWrapper::new(async move {
            while Self.now() < until {
                let duration = until.since(Self.now()).min(MAX_SLEEP);
                let _ = run(sleep((duration.as_secs_f64() * 1e3).ceil())).await;
            }
        }))
    }

    fn process(&self) -> (String, u32) {
        (host_name(), process_id())
    }
}
