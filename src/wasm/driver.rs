//! The event loop around the planner. It executes the planner's requests, reports their outcome,
//! runs the planner's timer, and resolves the promise for the next batch.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;
use std::task::Poll;

use js_sys::Promise;
use wasm_bindgen_futures::spawn_local;
use web_sys::AbortSignal;

use super::convert;
use super::host::Host;
use super::http::Endpoint;
use super::request_task::{RequestTask, ResponseEvent};
use super::runtime::{AbortRegistry, Deferred, Timer, now};
use crate::config::Config;
use crate::error::{FetchError, FetchErrorKind};
use crate::planner::Planner;
use crate::request::{Request, RequestId};
use crate::retry_policy::is_wrong_password;

/// A shared reference to the event loop. Each request task holds a clone.
#[derive(Clone)]
pub(super) struct Driver {
    shared: Rc<Shared>,
}

struct Shared {
    host: Host,
    endpoint: Endpoint,
    /// Must not be borrowed across an `await`, or during a host call that may call the engine.
    state: RefCell<State>,
}

struct State {
    planner: Planner,
    aborts: AbortRegistry,
    timer: Timer,
    batch_waiter: Option<BatchWaiter>,
    is_cancelled: bool,
}

/// A pending call of [`Driver::next_batch`].
struct BatchWaiter {
    max_revisions: usize,
    wait_for_all: bool,
    deferred: Deferred,
}

impl Driver {
    pub(super) fn new(config: Config, endpoint: Endpoint, host: Host) -> Self {
        let state = RefCell::new(State {
            planner: Planner::new(config),
            aborts: AbortRegistry::default(),
            timer: Timer::default(),
            batch_waiter: None,
            is_cancelled: false,
        });
        Self {
            shared: Rc::new(Shared {
                host,
                endpoint,
                state,
            }),
        }
    }

    /// Calls `reader` with the planner and returns its result.
    pub(super) fn inspect<T>(&self, reader: impl FnOnce(&Planner) -> T) -> T {
        reader(&self.shared.state.borrow().planner)
    }

    /// Applies `change` to the planner, and then acts on the planner's output.
    pub(super) fn update(&self, change: impl FnOnce(&mut Planner)) {
        change(&mut self.state().planner);
        self.poll_planner();
    }

    /// Returns a promise for the result of [`Planner::poll_batch`]. The host must have written the
    /// previous batch.
    pub(super) fn next_batch(&self, max_revisions: usize, wait_for_all: bool) -> Promise {
        let (promise, deferred) = Deferred::new();
        self.state().planner.handle_batch_written();
        self.state().batch_waiter = Some(BatchWaiter {
            max_revisions,
            wait_for_all,
            deferred,
        });
        self.poll_planner();
        promise
    }

    /// Stops the event loop, aborts all requests, and rejects the pending batch promise.
    pub(super) fn cancel(&self) {
        let mut state = self.state();
        state.is_cancelled = true;
        state.timer.clear();
        state.aborts.abort_all();
        if let Some(waiter) = state.batch_waiter.take() {
            let error = FetchError::new(FetchErrorKind::Network, "cancelled");
            waiter.deferred.reject(&convert::error_to_js(&error));
        }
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
            let signal = state.aborts.register(request.id);
            spawn_local(self.clone().run_request(request, signal));
        }
    }

    /// Settles the pending batch promise if possible, and returns whether it did.
    fn try_deliver_batch(&self) -> bool {
        let mut state = self.state();
        let Some(waiter) = state.batch_waiter.take() else {
            return false;
        };
        match state
            .planner
            .poll_batch(waiter.max_revisions, waiter.wait_for_all)
        {
            Poll::Ready(Ok(batch)) => waiter.deferred.resolve(&convert::batch_to_js(&batch)),
            Poll::Ready(Err(error)) => waiter.deferred.reject(&convert::error_to_js(&error)),
            Poll::Pending => state.batch_waiter = Some(waiter),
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
        let mut state = self.state();
        state.timer.mark_fired();
        for id in state.planner.handle_timeout(now()) {
            state.aborts.abort(id);
        }
        drop(state);
        self.poll_planner();
    }

    async fn run_request(self, request: Request, signal: AbortSignal) {
        let id = request.id;
        let driver = self.clone();
        let on_event = move |event| driver.handle_response_event(id, event);
        let host = &self.shared.host;
        let task = RequestTask::new(host.clone(), request, signal.clone(), on_event);
        let outcome = task.run(&self.shared.endpoint).await;
        let is_cancelled = self.state().is_cancelled;
        if let (Err(error), false) = (&outcome, is_cancelled) {
            host.log_failure(&convert::error_to_js(error), signal.aborted());
        }
        self.handle_request_outcome(id, outcome);
        self.poll_planner();
    }

    fn handle_response_event(&self, id: RequestId, event: ResponseEvent) {
        match event {
            ResponseEvent::Queued(is_queued) => {
                self.update(|planner| planner.handle_queued(id, is_queued, now()));
            }
            ResponseEvent::Progress(bytes) => {
                // Polling scans the whole queue, which is too costly to do for every chunk.
                self.state().planner.handle_progress(id, bytes, now());
            }
            ResponseEvent::Results(results) => {
                self.update(|planner| planner.handle_results(id, &results, now()));
            }
        }
    }

    fn handle_request_outcome(&self, id: RequestId, outcome: Result<(), FetchError>) {
        let mut state = self.state();
        match outcome {
            Ok(()) => {
                state.aborts.unregister(id);
                state.planner.handle_response_end(id, now());
            }
            Err(error) if is_wrong_password(&error) => {
                state.aborts.abort_all();
                state.planner.handle_auth_failure(error);
            }
            Err(error) => {
                // Abort so that the unread rest of the response does not occupy a connection.
                state.aborts.abort(id);
                state.planner.handle_failure(id, error, now());
            }
        }
    }
}
