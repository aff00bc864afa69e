//! Reads the body of a form, within its size, its time and the memory ceiling.

use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::request::Parts;
use futures_util::StreamExt;
use tokio::sync::{Semaphore, SemaphorePermit};

use ottla_base::env::{Clock, Reservation};
use ottla_console::{PageError, PageMemory, Params};

/// A form up to this size never waits behind a slow upload. A login is no larger.
pub const SMALL_FORM_BYTES: usize = 16 << 10;
const LARGE_FORM_TURNS: usize = 4;
const SMALL_FORM_TIMEOUT: Duration = Duration::from_secs(5);
const LARGE_FORM_TIMEOUT: Duration = Duration::from_secs(30);
/// A form is held in chunks, in one piece and as fields, in which a byte may become three.
const FORM_COPIES: usize = 5;

pub struct FormReader {
    clock: Clock,
    /// These bound the memory where there is no ceiling.
    large_turns: Semaphore,
}

pub struct Form<'a> {
    pub params: Params,
    pub reservation: Reservation,
    pub turn: Option<SemaphorePermit<'a>>,
}

impl FormReader {
    pub fn new(clock: &Clock) -> Self {
        Self { clock: clock.clone(), large_turns: Semaphore::new(LARGE_FORM_TURNS) }
    }

    pub async fn read(
        &self,
        head: &Parts,
        body: Body,
        bytes_max: usize,
        memory: &PageMemory,
    ) -> Result<Form<'_>, PageError> {
        let body = if head.method.is_safe() { Body::empty() } else { body };
        let size_bytes = body.size_hint().exact().map_or(bytes_max, |size| size as usize);
        let is_large = size_bytes.min(bytes_max) > SMALL_FORM_BYTES;
        let turn = if is_large { self.large_turns.acquire().await.ok() } else { None };
        let deadline =
            self.clock.deadline_in(if is_large { LARGE_FORM_TIMEOUT } else { SMALL_FORM_TIMEOUT });
        let too_large = || PageError::invalid(format!("The form has more than {bytes_max} bytes."));
        let admission = if size_bytes > bytes_max {
            Err(too_large())
        } else {
            memory.reserve(FORM_COPIES * size_bytes)
        };
        let reservation = match admission {
            Ok(reservation) => reservation,
            Err(refusal) => {
                // Browsers look for a response only when they have sent everything.
                let chunks = body.into_data_stream();
                self.clock
                    .timeout_at(deadline, chunks.all(|it| std::future::ready(it.is_ok())))
                    .await;
                return Err(refusal);
            }
        };
        let bytes = self.clock.timeout_at(deadline, axum::body::to_bytes(body, size_bytes)).await;
        let bytes = bytes.ok_or_else(|| PageError::invalid("The form did not arrive in time."))?;
        let query = head.uri.query().unwrap_or_default();
        let params = Params::parse(&head.uri.path()[1..], query, &bytes.map_err(|_| too_large())?);
        Ok(Form { params, reservation, turn })
    }
}
