//! Executes one of the planner's requests, from sending it to classifying its failure.

use std::rc::Rc;

use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use super::convert;
use super::host::{Host, HostRequest};
use super::http::create_fetch;
use super::multipart_reader::read_multipart;
use crate::error::{ErrorClass, Failure};
use crate::multipart::MultipartError;
use crate::request::{Request, RevisionResult};

/// An event that occurs while a request is in flight.
pub(super) enum ResponseEvent {
    /// This many more bytes of the response have arrived.
    Progress(u64),
    /// The results for the next revisions have arrived.
    Results(Vec<RevisionResult>),
}

/// The reason why a request has ended early.
pub(super) enum TaskError {
    /// The host has thrown this value.
    Thrown(JsValue),
    /// The multipart response cannot be read any further.
    Multipart(MultipartError),
}

/// Sends `request` and reads the response. `emit` may receive some results even if that fails.
pub(super) async fn run_request(
    host: &Host,
    request: &Request,
    emit: Rc<dyn Fn(ResponseEvent)>,
) -> Result<(), Failure> {
    let plan = convert::request_to_js(request);
    let host_request = host.create_request(&plan).unwrap_throw();

    // JavaScript can call a closure only while it is alive, so these outlive the transfer.
    let fetch = create_fetch();
    let on_progress = Closure::new({
        let emit = Rc::clone(&emit);
        move |bytes: f64| emit(ResponseEvent::Progress(bytes as u64))
    });
    let on_results = Closure::new({
        let emit = Rc::clone(&emit);
        move |results: JsValue| emit(ResponseEvent::Results(convert::results_from_js(&results)))
    });

    let transfer = async {
        let content_type = JsFuture::from(host_request.send(fetch.as_ref())?).await?;
        let content_type = content_type.as_string().unwrap_or_default();
        // A server may ignore the `Accept` header and respond to a multipart request with JSON.
        if request.params.multipart && content_type.starts_with("multipart/") {
            return read_multipart(&host_request, &content_type, &*emit).await;
        }
        JsFuture::from(host_request.read_json(&on_progress, &on_results)?).await?;
        Ok(())
    };
    finish(&host_request, transfer.await.err())
}

fn finish(request: &HostRequest, error: Option<TaskError>) -> Result<(), Failure> {
    let cause = match &error {
        None => JsValue::UNDEFINED,
        Some(TaskError::Thrown(thrown)) => thrown.clone(),
        Some(TaskError::Multipart(error)) => error.code().into(),
    };
    let Some(failure) = request.finish(error.is_some(), &cause).unwrap_throw() else {
        return Ok(());
    };
    match error {
        Some(TaskError::Multipart(_)) => Err(ErrorClass::InvalidPart.into()),
        _ => Err(convert::failure_from_js(&failure)),
    }
}

impl From<JsValue> for TaskError {
    fn from(thrown: JsValue) -> Self {
        Self::Thrown(thrown)
    }
}

impl From<MultipartError> for TaskError {
    fn from(error: MultipartError) -> Self {
        Self::Multipart(error)
    }
}
