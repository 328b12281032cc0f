//! Keeps big records out of the way: those whose value is longer than the setting `max.bytes` go to the topic `to`, or fail where none is named.

use std::{collections::HashMap, env, error::Error, fs, io, os::unix::fs::FileTypeExt, pin::Pin, process, thread};

use tokio::net::{TcpListener, UnixListener};
use tokio_stream::{Stream, StreamExt, wrappers::{TcpListenerStream, UnixListenerStream}};
use tonic::{Request, Response, Status, Streaming, transport::Server};

mod transform {
    tonic::include_proto!("millrace.transform.v1");
}
use transform::{
    Action, ApplyRequest, ApplyResponse, BatchResult, ConfigKey, Configured, DescribeRequest, DescribeResponse, OutputRecord, Record, Result as Outcome, apply_request, apply_response,
    transform_server::{Transform, TransformServer},
};

const MAX_MESSAGE: usize = 64 << 20;

/// The settings of one stream.
#[derive(Default)]
struct Settings {
    max_bytes: usize,
    to: String,
}

impl Settings {
    fn read(given: &HashMap<String, String>) -> Result<Settings, String> {
        let text = given.get("max.bytes").map_or("100000", String::as_str);
        let max_bytes = text.parse().map_err(|_| format!("max.bytes is no number of bytes: {text}"))?;
        Ok(Settings { max_bytes, to: given.get("to").cloned().unwrap_or_default() })
    }

    fn apply(&self, record: Record) -> Outcome {
        let size = record.value.as_ref().map_or(0, Vec::len);
        if size <= self.max_bytes {
            return Outcome { action: Action::Keep.into(), ..Default::default() };
        }
        if self.to.is_empty() {
            return Outcome { action: Action::Fail.into(), reason: format!("the value has {size} bytes, {} are allowed", self.max_bytes), ..Default::default() };
        }
        // An output record has all that is to be written: what is left out is null.
        let routed = OutputRecord { key: record.key, value: record.value, headers: record.headers, topic: self.to.clone(), ..Default::default() };
        Outcome { action: Action::Replace.into(), records: vec![routed], ..Default::default() }
    }
}

struct BigRecords;

#[tonic::async_trait]
impl Transform for BigRecords {
    async fn describe(&self, _: Request<DescribeRequest>) -> Result<Response<DescribeResponse>, Status> {
        let key = |name: &str, doc: &str, default: &str| ConfigKey { name: name.into(), doc: doc.into(), default_value: default.into(), ..Default::default() };
        Ok(Response::new(DescribeResponse {
            name: "big-records".into(),
            version: env!("CARGO_PKG_VERSION").into(),
            config: vec![key("max.bytes", "Longest value that may pass.", "100000"), key("to", "Topic for the longer ones; they fail without.", "")],
            ..Default::default()
        }))
    }

    type ApplyStream = Pin<Box<dyn Stream<Item = Result<ApplyResponse, Status>> + Send>>;

    async fn apply(&self, requests: Request<Streaming<ApplyRequest>>) -> Result<Response<Self::ApplyStream>, Status> {
        let mut settings = Settings::default();
        let answers = requests.into_inner().filter_map(move |request| {
            let kind = match request {
                Err(e) => return Some(Err(e)),
                Ok(r) => r.kind?, // none: a kind of a newer contract, which is ignored
            };
            let answer = match kind {
                apply_request::Kind::Configure(c) => {
                    let read = Settings::read(&c.config);
                    let error = read.as_ref().err().cloned().unwrap_or_default();
                    settings = read.unwrap_or_default();
                    apply_response::Kind::Configured(Configured { error })
                }
                apply_request::Kind::Batch(b) => {
                    let results = b.records.into_iter().map(|r| settings.apply(r)).collect();
                    apply_response::Kind::Result(BatchResult { id: b.id, results, ..Default::default() })
                }
                _ => return None, // the worker sends other kinds only to functions that ask for them
            };
            Some(Ok(ApplyResponse { kind: Some(answer) }))
        });
        Ok(Response::new(Box::pin(answers)))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    if env::var("MILLRACE_PROTOCOL").is_ok_and(|p| p != "1") {
        return Err("the worker speaks another protocol than 1".into());
    }
    let listen = env::var("MILLRACE_LISTEN").map_err(|_| "this is a Millrace function: a worker launches it")?;
    // The worker closes standard input when the function is to end. A service's is a character device (/dev/null): there SIGTERM ends the process.
    if !fs::metadata("/dev/stdin").is_ok_and(|m| m.file_type().is_char_device()) {
        thread::spawn(|| {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            process::exit(0);
        });
    }
    let service = TransformServer::new(BigRecords).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE);
    let server = Server::builder().add_service(service);
    match listen.strip_prefix("unix://") {
        Some(path) => server.serve_with_incoming(UnixListenerStream::new(UnixListener::bind(path)?)).await?,
        None => server.serve_with_incoming(TcpListenerStream::new(TcpListener::bind(listen).await?)).await?,
    }
    Ok(())
}
