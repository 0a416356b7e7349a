//! The loop around the planner: polls it for requests, carries them out, hands
//! the answers in, and settles what is being taken. Decides nothing.

use std::cell::RefCell;
use std::rc::Rc;
use std::task::Poll;

use js_sys::{Array, Promise, Uint32Array};
use wasm_bindgen::prelude::*;
use web_sys::AbortSignal;

use super::host::{Host, now};
use super::http::Endpoint;
use super::request_task::{RequestTask, ResponseEvent};
use super::runtime::{AbortRegistry, Deferred, Timer, spawn};
use crate::config::Config;
use crate::error::{FetchError, FetchErrorKind};
use crate::planner::{CompletedBatch, Planner};
use crate::request::Request;

/// CouchDB's reason for a failed login (`couch_httpd_auth`).
const WRONG_PASSWORD: &str = "Name or password is incorrect.";

pub(super) struct Driver {
    pub(super) planner: Planner,
    remote: Rc<Endpoint>,
    host: Host,
    aborts: AbortRegistry,
    /// Nothing is asked any more.
    cancelled: bool,
    /// How many are waited for, and whether for all of them.
    taking: Option<(usize, bool, Deferred)>,
    timer: Timer,
}

impl Driver {
    pub(super) fn new(config: Config, remote: Endpoint, host: Host) -> Self {
        Self {
            planner: Planner::new(config),
            remote: Rc::new(remote),
            host,
            aborts: AbortRegistry::default(),
            cancelled: false,
            taking: None,
            timer: Timer::default(),
        }
    }

    pub(super) fn cancel(&mut self) {
        self.cancelled = true;
        self.timer.clear();
        self.aborts.abort_all();
        if let Some((_, _, deferred)) = self.taking.take() {
            deferred.reject(&FetchError::new(FetchErrorKind::Network, "cancelled"));
        }
    }

    /// Hands over what is being taken, if it is there. Returns whether it was.
    fn settle(&mut self) -> bool {
        let Some((count, all, deferred)) = self.taking.take() else {
            return false;
        };
        match self.planner.poll_batch(count, all) {
            Poll::Pending => {
                self.taking = Some((count, all, deferred));
                return false;
            }
            Poll::Ready(Ok(takes)) => deferred.resolve(&flat(&takes)),
            Poll::Ready(Err(failure)) => deferred.reject(&failure),
        }
        true
    }
}

fn flat(takes: &CompletedBatch) -> Array {
    let numbers = |numbers: &[u32]| JsValue::from(Uint32Array::from(numbers));
    Array::of3(
        &takes.count.into(),
        &numbers(&takes.missing),
        &numbers(&takes.failed),
    )
}

pub(super) fn take(driver: &Rc<RefCell<Driver>>, count: usize, all: bool) -> Promise {
    let (promise, deferred) = Deferred::new();
    driver.borrow_mut().taking = Some((count, all, deferred));
    pump(driver);
    promise
}

/// Lets the planner go as far as it can.
pub(super) fn pump(driver: &Rc<RefCell<Driver>>) {
    if driver.borrow().cancelled {
        return;
    }
    loop {
        while launch(driver) {}
        if !driver.borrow_mut().settle() {
            break;
        }
    }
    set_timer(driver);
}

/// Sends a request, if one may leave now.
fn launch(driver: &Rc<RefCell<Driver>>) -> bool {
    let inner = &mut *driver.borrow_mut();
    let Some(request) = inner.planner.poll_request(now()) else {
        return false;
    };
    let Some(signal) = inner.aborts.add(request.id) else {
        return false;
    };
    spawn(Box::pin(carry_out(driver.clone(), request, signal)));
    true
}

async fn carry_out(driver: Rc<RefCell<Driver>>, request: Request, signal: AbortSignal) {
    let id = request.id;
    let asking = {
        let inner = driver.borrow();
        let again = driver.clone();
        let tell = move |news| match news {
            ResponseEvent::Queued(queued) => {
                again.borrow_mut().planner.handle_queued(id, queued, now());
                pump(&again);
            }
            ResponseEvent::Bytes(bytes) => {
                // The planner may be the one that is reading this very answer.
                if let Ok(mut inner) = again.try_borrow_mut() {
                    inner.planner.handle_progress(id, bytes, now());
                }
            }
            ResponseEvent::Answers(answers) => {
                again
                    .borrow_mut()
                    .planner
                    .handle_results(id, &answers, now());
                pump(&again);
            }
        };
        // Cloned, so that nothing is borrowed while the host runs.
        let host: Host = JsValue::from(&inner.host).unchecked_into();
        RequestTask::new(host, inner.remote.clone(), request, signal, Box::new(tell))
    };
    let answered = asking.answered().await;
    {
        let inner = &mut *driver.borrow_mut();
        match answered {
            Ok(()) => {
                inner.aborts.remove(id);
                inner.planner.handle_response_end(id, now());
            }
            // A wrong password is not sent again, because CouchDB locks accounts. Any other 401
            // may come from a gateway that accepts the fallback's requests.
            Err(failure)
                if failure.status == Some(401) && failure.reason.ends_with(WRONG_PASSWORD) =>
            {
                inner.aborts.abort_all();
                inner.planner.handle_auth_failure(failure);
            }
            Err(failure) => {
                // What is left of a broken answer keeps no connection.
                inner.aborts.abort(id);
                inner.planner.handle_failure(id, failure, now());
            }
        }
    }
    pump(&driver);
}

fn set_timer(driver: &Rc<RefCell<Driver>>) {
    let again = Rc::downgrade(driver);
    let inner = &mut *driver.borrow_mut();
    let due = inner.planner.poll_timeout();
    inner.timer.set(&inner.host, due, &|| {
        let again = again.clone();
        Closure::once(move || {
            let Some(driver) = again.upgrade() else {
                return;
            };
            {
                let inner = &mut *driver.borrow_mut();
                inner.timer.fired();
                for id in inner.planner.handle_timeout(now()) {
                    inner.aborts.abort(id);
                }
            }
            pump(&driver);
        })
    });
}
