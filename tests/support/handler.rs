//! An HTTP handler that records its requests and responds as scripted.

use std::io;
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, FutureExt as _};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

/// A request that the handler received.
#[derive(Clone, Debug)]
pub struct Request {
    /// The number of its connection, from 0.
    pub connection: u64,
    /// The path and query.
    pub target: String,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: String,
}

impl Request {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    /// The body as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap()
    }
}

/// What the handler does with a request.
pub struct Reply {
    response: Option<Response<Full<Bytes>>>,
    wait: BoxFuture<'static, ()>,
}

impl Reply {
    /// Responds with this status.
    pub fn status(status: u16) -> Self {
        Self { response: Some(Response::builder().status(status).body(Full::default()).unwrap()), ..Self::disconnect() }
    }

    /// Closes the connection without a response.
    pub fn disconnect() -> Self {
        Self { response: None, wait: async {}.boxed() }
    }

    /// Adds a header.
    pub fn header(mut self, name: &'static str, value: &str) -> Self {
        self.response.as_mut().unwrap().headers_mut().append(name, value.parse().unwrap());
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        *self.response.as_mut().unwrap().body_mut() = Full::new(body.into());
        self
    }

    /// Waits for this future first.
    pub fn after(self, wait: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { wait: wait.boxed(), ..self }
    }
}

struct State {
    script: Box<dyn FnMut(&Request) -> Reply + Send>,
    requests: Vec<Request>,
}

/// Listens on a loopback port until it is dropped. Without a script, it responds with 204.
pub struct Handler {
    origin: String,
    state: Arc<Mutex<State>>,
    server: JoinHandle<()>,
}

impl Handler {
    /// Serves plain HTTP.
    pub fn start() -> Self {
        Self::listen("http", None)
    }

    /// Serves HTTPS with this certificate and key, both PEM.
    pub fn start_tls(certificate: &str, key: &str) -> Self {
        Self::listen_tls(certificate, key, WebPkiClientVerifier::no_client_auth())
    }

    /// Serves HTTPS, and requires a client certificate of this CA.
    pub fn start_mutual_tls(certificate: &str, key: &str, authority: &str) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(authority.as_bytes()).unwrap()).unwrap();
        let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), aws_lc_rs::default_provider().into());
        Self::listen_tls(certificate, key, clients.build().unwrap())
    }

    fn listen_tls(certificate: &str, key: &str, clients: Arc<dyn ClientCertVerifier>) -> Self {
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
        let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(clients)
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap())
            .unwrap();
        Self::listen("https", Some(Arc::new(config).into()))
    }

    fn listen(scheme: &str, tls: Option<TlsAcceptor>) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let origin = format!("{scheme}://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State { script: Box::new(|_| Reply::status(204)), requests: Vec::new() }));
        let server = tokio::spawn(accept(TcpListener::from_std(listener).unwrap(), tls, Arc::clone(&state)));
        Self { origin, state, server }
    }

    /// Scheme, host and port.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// A URL on it, with the path `/events`.
    pub fn url(&self) -> String {
        format!("{}/events", self.origin)
    }

    /// Decides the reply to each request from now on.
    pub fn script(&self, script: impl FnMut(&Request) -> Reply + Send + 'static) {
        self.state.lock().unwrap().script = Box::new(script);
    }

    /// All requests, in order of arrival.
    pub fn requests(&self) -> Vec<Request> {
        self.state.lock().unwrap().requests.clone()
    }
}

impl Drop for Handler {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn accept(listener: TcpListener, tls: Option<TlsAcceptor>, state: Arc<Mutex<State>>) {
    let mut connections = JoinSet::new();
    for number in 0..=u64::MAX {
        let (stream, _) = listener.accept().await.unwrap();
        let (tls, state) = (tls.clone(), Arc::clone(&state));
        connections.spawn(async move {
            match tls {
                Some(tls) => match tls.accept(stream).into_fallible().await {
                    Ok(stream) => serve(stream, number, &state).await,
                    // Closing with unread data would send a reset, which can overtake the alert.
                    Err((_, mut stream)) => tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop),
                },
                None => serve(stream, number, &state).await,
            }
        });
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, connection: u64, state: &Mutex<State>) -> io::Result<()> {
    let service = service_fn(|request: hyper::Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        let body = String::from_utf8(body.collect().await.map_err(io::Error::other)?.to_bytes().into()).unwrap();
        let request = Request { connection, target: head.uri.to_string(), headers: head.headers, body };
        let reply = {
            let mut state = state.lock().unwrap();
            state.requests.push(request.clone());
            (state.script)(&request)
        };
        reply.wait.await;
        reply.response.ok_or_else(|| io::Error::other("scripted disconnect"))
    });
    http1::Builder::new().serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}
