//! The event loop around the planner. It executes the planner's requests, reports their outcome,
//! runs the planner's timer, and resolves the promise for the next batch.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;

use js_sys::{Function, Promise};
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::spawn_local;

use super::convert;
use super::host::Host;
use super::request_task::{ResponseEvent, run_request};
use super::runtime::{Timer, now};
use crate::config::Config;
use crate::planner::Planner;
use crate::request::{Request, RequestId};

/// A shared reference to the event loop. Each request task holds a clone.
#[derive(Clone)]
pub(super) struct Driver {
    shared: Rc<Shared>,
}

struct Shared {
    host: Host,
    /// Must not be borrowed across an `await`, or during a host call that may call the engine.
    state: RefCell<State>,
}

struct State {
    planner: Planner,
    timer: Timer,
    batch_waiter: Option<BatchWaiter>,
    is_cancelled: bool,
}

/// A pending call of [`Driver::next_batch`].
struct BatchWaiter {
    max_revisions: usize,
    wait_for_all: bool,
    resolve: Function,
}

impl Driver {
    pub(super) fn new(config: Config, host: Host) -> Self {
        let state = RefCell::new(State {
            planner: Planner::new(config),
            timer: Timer::default(),
            batch_waiter: None,
            is_cancelled: false,
        });
        Self {
            shared: Rc::new(Shared { host, state }),
        }
    }

    /// Calls `reader` with the planner and returns its result.
    pub(super) fn inspect<T>(&self, reader: impl FnOnce(&Planner) -> T) -> T {
        reader(&self.shared.state.borrow().planner)
    }

    /// Applies `change` to the planner, acts on the planner's output, and returns the result of
    /// `change`.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Planner) -> T) -> T {
        let result = change(&mut self.state().planner);
        self.poll_planner();
        result
    }

    /// Returns a promise for the result of [`Planner::poll_batch`]. The host must have written the
    /// previous batch.
    pub(super) fn next_batch(&self, max_revisions: usize, wait_for_all: bool) -> Promise {
        self.state().planner.handle_batch_written();
        let promise = Promise::new(&mut |resolve, _reject| {
            self.state().batch_waiter = Some(BatchWaiter {
                max_revisions,
                wait_for_all,
                resolve,
            });
        });
        self.poll_planner();
        promise
    }

    /// Stops the event loop.
    pub(super) fn cancel(&self) {
        let mut state = self.state();
        state.is_cancelled = true;
        state.timer.clear();
    }

    fn state(&self) -> RefMut<'_, State> {
        self.shared.state.borrow_mut()
    }

    /// Starts all requests that the planner allows, delivers a batch if one is ready, and updates
    /// the timer.
    fn poll_planner(&self) {
        if self.state().is_cancelled {
            return;
        }
        self.start_requests();
        if self.try_deliver_batch() {
            // Another revision is now the next to deliver, and may exceed the buffer limit.
            self.start_requests();
        }
        self.update_timer();
    }

    fn start_requests(&self) {
        let mut state = self.state();
        while let Some(request) = state.planner.poll_request(now()) {
            spawn_local(self.clone().execute(request));
        }
    }

    /// Resolves the pending batch promise if possible, and returns whether it did.
    fn try_deliver_batch(&self) -> bool {
        let mut state = self.state();
        let Some(waiter) = state.batch_waiter.take() else {
            return false;
        };
        match state
            .planner
            .poll_batch(waiter.max_revisions, waiter.wait_for_all)
        {
            Some(batch) => {
                let _ = waiter
                    .resolve
                    .call1(&JsValue::UNDEFINED, &convert::batch_to_js(&batch));
            }
            None => state.batch_waiter = Some(waiter),
        }
        state.batch_waiter.is_none()
    }

    fn update_timer(&self) {
        let mut state = self.state();
        let Some(deadline) = state.planner.poll_timeout() else {
            state.timer.clear();
            return;
        };
        // The driver owns the timer's callback, so a strong reference would be a cycle.
        let weak_shared = Rc::downgrade(&self.shared);
        state.timer.set(&self.shared.host, deadline, move || {
            if let Some(shared) = weak_shared.upgrade() {
                Self { shared }.handle_timer();
            }
        });
    }

    fn handle_timer(&self) {
        self.state().timer.mark_fired();
        self.poll_planner();
    }

    async fn execute(self, request: Request) {
        let id = request.id;
        let driver = self.clone();
        let emit = Rc::new(move |event| driver.handle_response_event(id, event));
        let outcome = run_request(&self.shared.host, &request, emit).await;
        self.update(|planner| match outcome {
            Ok(()) => planner.handle_response_end(id, now()),
            Err(failure) => planner.handle_failure(id, failure, now()),
        });
    }

    fn handle_response_event(&self, id: RequestId, event: ResponseEvent) {
        match event {
            ResponseEvent::Progress(bytes) => {
                // Polling scans the whole queue, which is too costly to do for every chunk.
                self.state().planner.handle_progress(id, bytes, now());
            }
            ResponseEvent::Results(results) => {
                self.update(|planner| planner.handle_results(id, &results, now()));
            }
        }
    }
}
