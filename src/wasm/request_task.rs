//! Executes one of the planner's requests, from building its body to reporting its results.

use std::cell::Cell;
use std::rc::Rc;

use wasm_bindgen::convert::FromWasmAbi;
use wasm_bindgen::prelude::*;
use web_sys::AbortSignal;

use super::convert;
use super::host::{Host, HostRequest, await_host, error_with_kind};
use super::http::{Endpoint, HttpRequest, ParsedResponse};
use super::multipart_reader::read_multipart;
use crate::error::{FetchError, FetchErrorKind};
use crate::request::{BulkGetParams, Request, RevisionResult};

/// An event that occurs while a request is in flight.
pub(super) enum ResponseEvent {
    /// The request has entered (`true`) or left (`false`) the host's request queue.
    Queued(bool),
    /// This many more bytes of the response have arrived.
    Progress(u64),
    /// The results for the next revisions have arrived.
    Results(Vec<RevisionResult>),
}

/// The state of one request. It is reference-counted because the host's callbacks share it.
pub(super) struct RequestTask {
    host: Host,
    host_request: HostRequest,
    params: BulkGetParams,
    max_response_bytes: u64,
    signal: AbortSignal,
    on_event: Box<dyn Fn(ResponseEvent)>,
    bytes_received: Cell<u64>,
}

impl RequestTask {
    /// Prepares `request`. `signal` aborts it, and `on_event` receives its progress and results.
    pub(super) fn new(
        host: Host,
        request: Request,
        signal: AbortSignal,
        on_event: impl Fn(ResponseEvent) + 'static,
    ) -> Rc<Self> {
        let params = request.params;
        Rc::new(Self {
            host_request: host.create_request(request.revisions, &convert::params_to_js(params)),
            host,
            params,
            max_response_bytes: request.max_response_bytes,
            signal,
            on_event: Box::new(on_event),
            bytes_received: Cell::new(0),
        })
    }

    /// Sends the request and reads the response. Some results may be emitted even if it fails.
    pub(super) async fn run(self: &Rc<Self>, endpoint: &Endpoint) -> Result<(), FetchError> {
        let Self {
            host,
            host_request,
            params,
            signal,
            ..
        } = &**self;
        // JavaScript can call a closure only while it is alive, so keep these until the end.
        let on_queued =
            self.callback(|task, is_queued| task.emit(ResponseEvent::Queued(is_queued)));
        let on_progress = self.callback(|task, bytes: f64| task.emit_progress(bytes as u64));
        let on_results = self.callback(Self::emit_results);

        if params.is_multipart() {
            await_host(host.add_atts_since(host_request)).await?;
        }
        let http_request = HttpRequest {
            params: *params,
            body: host.serialize_request(host_request),
            signal,
            on_queued: &on_queued,
        };
        let response = endpoint.send(host, http_request).await?;

        // A server may ignore the `Accept` header and respond to a multipart request with JSON.
        let parsed = match response.multipart_content_type() {
            Some(content_type) if params.is_multipart() => {
                read_multipart(host, &response, &content_type, |bytes| {
                    self.emit_progress(bytes)
                })
                .await?
            }
            _ => {
                let promise = host.read_text(
                    response.as_js(),
                    host_request,
                    &on_progress,
                    &on_results,
                    self.max_response_bytes as f64,
                );
                response.parse(&await_host(promise).await?)?
            }
        };

        if params.includes_attachments() {
            await_host(host.resolve_attachments(host_request, &parsed.body, signal, &on_progress))
                .await?;
        } else {
            await_host(host.yield_to_event_loop()).await?;
        }
        self.finish(parsed)
    }

    /// Passes the documents of `response` to the host, and emits their results.
    fn finish(&self, response: ParsedResponse) -> Result<(), FetchError> {
        self.host
            .record_response(self.params.is_multipart(), self.bytes_received.get() as f64);
        let is_complete = response.trailing_error.is_none();
        let results = self
            .host
            .store_results(&self.host_request, &response.body, is_complete)
            .map_err(|thrown| error_with_kind(FetchErrorKind::BadShape, &thrown))?;
        self.emit_results(results);
        response.trailing_error.map_or(Ok(()), Err)
    }

    /// Returns a JavaScript function that calls `handler` with this task and its own argument.
    fn callback<T: FromWasmAbi + 'static>(
        self: &Rc<Self>,
        handler: fn(&Self, T),
    ) -> Closure<dyn Fn(T)> {
        let task = Rc::clone(self);
        Closure::new(move |argument| handler(&task, argument))
    }

    fn emit_progress(&self, bytes: u64) {
        self.bytes_received.set(self.bytes_received.get() + bytes);
        self.emit(ResponseEvent::Progress(bytes));
    }

    fn emit_results(&self, results: JsValue) {
        self.emit(ResponseEvent::Results(convert::results_from_js(results)));
    }

    fn emit(&self, event: ResponseEvent) {
        (self.on_event)(event);
    }
}
