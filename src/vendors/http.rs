//! One HTTP request on a connection of its own.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Response;
use hyper::header::HOST;
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;

use ottla_base::env::Env;

/// Above a full journal of `--test`.
const ANSWER_BYTES_MAX: usize = 256 << 20;

pub type HttpResult = Result<Response<Bytes>, Box<dyn std::error::Error + Send + Sync>>;

pub async fn call(env: &Env, address: &str, request: Builder, body: Vec<u8>) -> HttpResult {
    let request = request.header(HOST, address).body(Full::<Bytes>::from(body))?;
    let stream = TokioIo::new(env.net.connect_with(&env.tasks, address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    env.tasks.spawn_data(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok(Response::from_parts(head, Limited::new(body, ANSWER_BYTES_MAX).collect().await?.to_bytes()))
}
