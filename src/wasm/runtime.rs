//! Small wrappers around the JavaScript runtime: the clock, abort signals, a timer and promises.

use std::time::{Duration, SystemTime};

use js_sys::{Date, Function, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::spawn_local;
use web_sys::{AbortController, AbortSignal};

use super::host::Host;
use crate::request::RequestId;
use crate::time::Timestamp;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    fn performance_now() -> f64;
}

/// Returns the current time on the monotonic clock of `performance.now()`.
pub(super) fn now() -> Timestamp {
    Timestamp::from_millis(performance_now() as u64)
}

/// Returns the wall-clock time. `SystemTime::now` would panic on this target.
pub(super) fn system_time() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(Date::now() as u64)
}

/// Parses a date with `Date.parse`. Returns `None` if it is invalid or before 1970.
pub(super) fn parse_date(text: &str) -> Option<SystemTime> {
    let epoch_ms = Date::parse(text);
    (epoch_ms >= 0.0).then(|| SystemTime::UNIX_EPOCH + Duration::from_millis(epoch_ms as u64))
}

/// The abort controllers of the requests in flight. There are only a few, so lookups are linear.
#[derive(Default)]
pub(super) struct AbortRegistry {
    controllers: Vec<(RequestId, AbortController)>,
}

impl AbortRegistry {
    /// Registers a request and returns the signal that aborts it.
    pub(super) fn register(&mut self, id: RequestId) -> AbortSignal {
        let controller = AbortController::new().unwrap_throw();
        let signal = controller.signal();
        self.controllers.push((id, controller));
        signal
    }

    /// Removes a request without aborting it, and returns its controller if it was registered.
    pub(super) fn unregister(&mut self, id: RequestId) -> Option<AbortController> {
        let position = self
            .controllers
            .iter()
            .position(|(request_id, _)| *request_id == id)?;
        let (_, controller) = self.controllers.swap_remove(position);
        Some(controller)
    }

    /// Aborts a request if it is still registered.
    pub(super) fn abort(&mut self, id: RequestId) {
        if let Some(controller) = self.unregister(id) {
            abort_in_microtask(controller);
        }
    }

    /// Aborts all registered requests.
    pub(super) fn abort_all(&mut self) {
        for (_, controller) in self.controllers.drain(..) {
            abort_in_microtask(controller);
        }
    }
}

/// Aborting runs the signal's listeners synchronously. A listener in the app's `fetch` may call
/// back into the engine, so it must not run while the engine's state is borrowed.
fn abort_in_microtask(controller: AbortController) {
    spawn_local(async move { controller.abort() });
}

/// A one-shot timer that can be rescheduled. It uses [`Host::set_timer`] rather than `setTimeout`,
/// so that the host can clear it if the WebAssembly instance traps.
#[derive(Default)]
pub(super) struct Timer {
    active: Option<ActiveTimer>,
}

struct ActiveTimer {
    deadline: Timestamp,
    cancel: Function,
    /// JavaScript can call the closure only while it is alive.
    _callback: Closure<dyn FnMut()>,
}

impl Timer {
    /// Schedules `callback` for `deadline`, replacing the previous callback. Does nothing if the
    /// timer is already set to that deadline. The callback must call [`Self::mark_fired`].
    pub(super) fn set(
        &mut self,
        host: &Host,
        deadline: Timestamp,
        callback: impl FnOnce() + 'static,
    ) {
        if self
            .active
            .as_ref()
            .is_some_and(|active| active.deadline == deadline)
        {
            return;
        }
        self.clear();
        let callback = Closure::once(callback);
        let delay = deadline.saturating_duration_since(now());
        self.active = Some(ActiveTimer {
            deadline,
            cancel: host.set_timer(&callback, delay.as_millis() as f64),
            _callback: callback,
        });
    }

    /// Records that the timer has fired, so that it can be set to the same deadline again.
    pub(super) fn mark_fired(&mut self) {
        self.active = None;
    }

    /// Cancels the timer if it is set.
    pub(super) fn clear(&mut self) {
        if let Some(active) = self.active.take() {
            let _ = active.cancel.call0(&JsValue::UNDEFINED);
        }
    }
}

/// The functions that settle a promise, as returned by `Promise.withResolvers()`.
pub(super) struct Deferred {
    resolve: Function,
    reject: Function,
}

impl Deferred {
    /// Returns a pending promise and the means to settle it.
    pub(super) fn new() -> (Promise, Self) {
        let mut deferred = None;
        let promise =
            Promise::new(&mut |resolve, reject| deferred = Some(Self { resolve, reject }));
        // The `Promise` constructor calls its argument synchronously.
        (promise, deferred.unwrap_throw())
    }

    pub(super) fn resolve(self, value: &JsValue) {
        let _ = self.resolve.call1(&JsValue::UNDEFINED, value);
    }

    pub(super) fn reject(self, reason: &JsValue) {
        let _ = self.reject.call1(&JsValue::UNDEFINED, reason);
    }
}
