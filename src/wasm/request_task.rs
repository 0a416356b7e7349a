//! Carries out one request of the planner. The host makes the question and reads the
//! answer; here arrives one number for each entry.
//!
//! There is one place for each thing that is waited for: every other one would add
//! the whole state of a request to the engine's size.

use std::cell::Cell;
use std::rc::Rc;

use js_sys::{Float64Array, Function, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::AbortSignal;

use super::host::{Host, error_message, get, number_of};
use super::http::{Endpoint, HttpRequest, failure_of, is_multipart, json, network};
use super::multipart_reader;
use crate::error::{FetchError, FetchErrorKind};
use crate::request::{BulkGetParams, Request, RevisionResult};

/// What is told of an answer while it comes.
pub(super) enum ResponseEvent {
    /// The request entered (`true`) or left the host's queue.
    Queued(bool),
    /// So many bytes came.
    Bytes(u64),
    /// What came of the next entries.
    Answers(Vec<RevisionResult>),
}

pub(super) struct RequestTask {
    host: Host,
    remote: Rc<Endpoint>,
    params: BulkGetParams,
    /// What the host makes of the entries.
    question: JsValue,
    signal: AbortSignal,
    tell: Box<dyn Fn(ResponseEvent)>,
    bytes: Cell<u64>,
}

impl RequestTask {
    pub(super) fn new(
        host: Host,
        remote: Rc<Endpoint>,
        request: Request,
        signal: AbortSignal,
        tell: Box<dyn Fn(ResponseEvent)>,
    ) -> Rc<Self> {
        let params = request.params;
        let question = host.question(
            request.revisions,
            params.latest,
            params.includes_attachments(),
            params.is_multipart(),
        );
        Rc::new(Self {
            host,
            remote,
            params,
            question,
            signal,
            tell,
            bytes: Cell::new(0),
        })
    }

    /// Until everything was told, or nothing more comes.
    pub(super) async fn answered(self: &Rc<Self>) -> Result<(), FetchError> {
        let (host, params) = (&self.host, self.params);
        let tick = self.tick();
        let tick: &Function = tick.as_ref().unchecked_ref();
        if params.is_multipart() {
            wait(host.name_ancestors(&self.question)).await?;
        }
        let asking = self.clone();
        let on_queued = Closure::<dyn Fn(bool)>::new(move |queued| {
            (asking.tell)(ResponseEvent::Queued(queued))
        });
        let call = HttpRequest {
            path: &bulk_get(params),
            body: host.body(&self.question),
            signal: &self.signal,
            stream: params.is_multipart(),
            on_queued: on_queued.as_ref().unchecked_ref(),
        };
        let response = wait(self.remote.send(host, &call)).await?;
        let answer = if params.is_multipart() && is_multipart(&response) {
            multipart_reader::read(host, &response, tick).await?
        } else {
            let text = wait(host.read_text(&response, &self.question, tick)).await?;
            json(&response, &text)?
        };
        let ready = match params.includes_attachments() {
            true => host.complete(&self.question, &answer.value, &self.signal, tick),
            false => host.yield_to_event_loop(),
        };
        wait(ready).await?;
        host.count(params.is_multipart(), self.bytes.get() as f64);
        let answers = host.results(&self.question, &answer.value, answer.cut.is_none());
        let answers = answers
            .map_err(|thrown| FetchError::new(FetchErrorKind::BadShape, error_message(&thrown)));
        (self.tell)(ResponseEvent::Answers(answers_of(&answers?)));
        answer.cut.map_or(Ok(()), Err)
    }

    /// Called as bytes arrive, with how many; and with answers that came before the rest.
    fn tick(self: &Rc<Self>) -> Closure<dyn FnMut(JsValue, f64)> {
        let asking = self.clone();
        Closure::new(move |answers: JsValue, bytes: f64| {
            asking.bytes.set(asking.bytes.get() + bytes as u64);
            (asking.tell)(match answers.dyn_into::<Float64Array>() {
                Ok(answers) => ResponseEvent::Answers(answers_of(&answers)),
                Err(_) => ResponseEvent::Bytes(bytes as u64),
            });
        })
    }
}

/// What the host throws says what kind of failure it is: by its code where it was no answer's,
/// else by its status.
async fn wait(promise: Result<Promise, JsValue>) -> Result<JsValue, FetchError> {
    let waited = match promise {
        Ok(promise) => JsFuture::from(promise).await,
        Err(thrown) => Err(thrown),
    };
    waited.map_err(|thrown| {
        let code = get(&thrown, "code").as_string().unwrap_or_default();
        let kinds = [
            FetchErrorKind::Stalled,
            FetchErrorKind::Network,
            FetchErrorKind::BadJson,
        ];
        let coded = kinds.map(|kind| FetchError::new(kind, error_message(&thrown)));
        match number_of(&thrown, "status") as u16 {
            0 => network(&thrown),
            status => (coded
                .into_iter()
                .find(|failure| failure.kind.code() == code))
            .unwrap_or_else(|| failure_of(status, &thrown)),
        }
    })
}

/// Always with histories: a revision written without its own makes a false conflict on a
/// target that holds an ancestor. Of first generations, too: they cost nothing, and a
/// browser needs no new preflight for a URL that it knows (js/databases/remote.js, `warm`).
fn bulk_get(params: BulkGetParams) -> String {
    let mut path = String::from("_bulk_get?revs=true");
    let named = [
        (params.latest, "&latest=true"),
        (params.is_multipart(), "&attachments=true"),
        (params.single_replica, "&r=1"),
    ];
    for (_, parameter) in named.iter().filter(|(on, _)| *on) {
        path.push_str(parameter);
    }
    path
}

/// As `js/engine/host.js` writes them.
fn answers_of(codes: &Float64Array) -> Vec<RevisionResult> {
    let answer = |code: f64| match code as i64 {
        -1 => RevisionResult::Found,
        -2 => RevisionResult::Missing,
        -3 => RevisionResult::Error,
        -4 => RevisionResult::AttachmentError,
        left_out => RevisionResult::FoundWithAttachments {
            omitted_bytes: left_out as u64,
        },
    };
    codes.to_vec().into_iter().map(answer).collect()
}
