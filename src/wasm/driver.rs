//! The event loop around the planner. It runs the planner's commands and its timer.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;
use std::time::Duration;

use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::{JsFuture, spawn_local};

use super::convert;
use super::host::{Clock, JobHost};
use super::http::create_fetch;
use super::runtime::{Timer, now};
use crate::config::JobConfig;
use crate::planner::{Command, Event, JobId, Planner};
use crate::request::Request;
use crate::time::Timestamp;

/// Polling scans the queues, which is too costly to do for every chunk of a response.
const PROGRESS_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A shared reference to the event loop. Each task holds a clone.
#[derive(Clone)]
pub(super) struct Driver {
    /// Must not be borrowed across an `await`, or during a call of a job's host.
    state: Rc<RefCell<State>>,
}

struct State {
    planner: Planner,
    hosts: Vec<(JobId, Rc<JobHost>)>,
    timer: Timer,
    polled_at: Timestamp,
}

impl Driver {
    pub(super) fn new(planner: Planner, clock: Clock) -> Self {
        let state = State {
            planner,
            hosts: Vec::new(),
            timer: Timer::new(clock),
            polled_at: now(),
        };
        Self {
            state: Rc::new(RefCell::new(state)),
        }
    }

    pub(super) fn open(&self, config: JobConfig, host: JobHost) -> JobId {
        let mut state = self.state();
        let job = state.planner.open(config);
        state.hosts.push((job, Rc::new(host)));
        job
    }

    pub(super) fn close(&self, job: JobId) {
        self.state().planner.close(job);
        self.state().hosts.retain(|(id, _)| *id != job);
        self.run_commands();
    }

    pub(super) fn handle(&self, job: JobId, event: Event) {
        let now = now();
        let is_progress = matches!(event, Event::Progress { .. });
        self.state().planner.handle(job, event, now);
        let has_just_polled = now < self.state().polled_at + PROGRESS_POLL_INTERVAL;
        if !(is_progress && has_just_polled) {
            self.run_commands();
        }
    }

    fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    fn run_commands(&self) {
        while let Some((job, host, command)) = self.poll() {
            match command {
                Command::Send(request) => spawn_local(self.clone().send(job, host, request)),
                Command::CutOff(request) => host.cut_off(request.0).unwrap_throw(),
                Command::Probe => spawn_local(self.clone().probe(job, host)),
                Command::Disable(method) => host.disable(&convert::to_js(&method)).unwrap_throw(),
                Command::FailItem(item) => host.fail_item(item).unwrap_throw(),
                Command::Deliver { count } => host.deliver(count).unwrap_throw(),
                Command::Fail { cause } => host.fail(cause).unwrap_throw(),
            }
        }
        self.update_timer();
    }

    fn poll(&self) -> Option<(JobId, Rc<JobHost>, Command)> {
        let now = now();
        let mut state = self.state();
        state.polled_at = now;
        let (job, command) = state.planner.poll(now)?;
        let (_, host) = state.hosts.iter().find(|(id, _)| *id == job)?;
        Some((job, Rc::clone(host), command))
    }

    fn update_timer(&self) {
        let mut state = self.state();
        let Some(deadline) = state.planner.poll_timeout(state.polled_at) else {
            state.timer.clear();
            return;
        };
        // The driver owns the timer's callback, so a strong reference would be a cycle.
        let weak_state = Rc::downgrade(&self.state);
        state.timer.set(deadline, move || {
            if let Some(state) = weak_state.upgrade() {
                state.borrow_mut().timer.mark_fired();
                Self { state }.run_commands();
            }
        });
    }

    async fn send(self, job: JobId, host: Rc<JobHost>, request: Request) {
        // JavaScript can call a closure only while it is alive, so this outlives the request.
        let fetch = create_fetch();
        let sending = host.send(&convert::request_to_js(&request), fetch.as_ref());
        let failure = JsFuture::from(sending.unwrap_throw()).await.unwrap_throw();
        let failure = convert::failure_from_js(failure).unwrap_or_else(throw);
        self.handle(
            job,
            Event::Ended {
                request: request.id,
                failure,
            },
        );
    }

    async fn probe(self, job: JobId, host: Rc<JobHost>) {
        let health = JsFuture::from(host.probe().unwrap_throw())
            .await
            .unwrap_throw();
        let health = convert::health_from_js(&health).unwrap_or_else(throw);
        self.handle(job, Event::Probed(health));
    }
}

/// A task has no caller that could take an error. The host treats an exception as a trap.
fn throw<T>(error: JsError) -> T {
    wasm_bindgen::throw_val(error.into())
}
