//! Small wrappers around the JavaScript runtime: the clock and a timer.

use js_sys::Function;
use wasm_bindgen::prelude::*;

use super::host::Clock;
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

/// A one-shot timer that can be rescheduled. It uses [`Clock::set_timer`] rather than `setTimeout`,
/// so that the host can clear it if the WebAssembly instance traps.
pub(super) struct Timer {
    clock: Clock,
    active: Option<ActiveTimer>,
}

struct ActiveTimer {
    deadline: Timestamp,
    cancel: Function,
    /// JavaScript can call the closure only while it is alive.
    _callback: Closure<dyn FnMut()>,
}

impl Timer {
    pub(super) fn new(clock: Clock) -> Self {
        Self {
            clock,
            active: None,
        }
    }

    /// Schedules `callback` for `deadline`, replacing the previous callback. Does nothing if the
    /// timer is already set to that deadline. The callback must call [`Self::mark_fired`].
    pub(super) fn set(&mut self, deadline: Timestamp, callback: impl FnOnce() + 'static) {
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
            cancel: self
                .clock
                .set_timer(&callback, delay.as_millis() as f64)
                .unwrap_throw(),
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
