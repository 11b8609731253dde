//! Receives the callback of a command's sign-on at a port on loopback (RFC 8252, 7.3).
//!
//! Every program and web page on this machine can reach the port. So only a callback with the attempt's state counts.

use super::code_flow::Attempt;
use super::error::SignOnError;
use super::provider::Provider;
use highwater_platform::network::{self, TcpListener, TcpStream};
use oauth2::url::Url;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

const PATH: &str = "/callback";
/// Browsers open spare connections that stay silent, so each connection has a task.
const CONNECTIONS_MAX: usize = 64;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The browser sends the cookies of all servers on this host, whatever their port.
const REQUEST_BYTES_MAX: u64 = 256 << 10;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const RECEIVED: &str =
    "Highwater has received the issuer's response. The terminal shows the result; you can close this page.";

pub struct CallbackListener {
    listener: TcpListener,
    pub url: Url,
}

impl CallbackListener {
    /// Port 0 stands for a free one.
    pub async fn open(port: u16) -> io::Result<CallbackListener> {
        let listener = network::listen(&format!("127.0.0.1:{port}")).await?;
        let url = Url::parse(&format!("http://{}{PATH}", listener.local_addr()?)).map_err(io::Error::other)?;
        Ok(CallbackListener { listener, url })
    }

    /// Returns the query of the first callback that belongs to the attempt, and closes the port.
    pub async fn receive(self, provider: &Arc<Provider>, attempt: &Arc<Attempt>) -> String {
        let mut requests = JoinSet::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept(), if requests.len() < CONNECTIONS_MAX => match accepted {
                    Ok((stream, _)) => {
                        let serving = serve(stream, provider.clone(), attempt.clone());
                        requests.spawn(tokio::time::timeout(REQUEST_TIMEOUT, serving));
                    }
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                },
                Some(served) = requests.join_next() => if let Ok(Ok(Some(query))) = served {
                    return query;
                },
            }
        }
    }
}

async fn serve(mut stream: TcpStream, provider: Arc<Provider>, attempt: Arc<Attempt>) -> Option<String> {
    let head = read_head(&mut stream).await?;
    let target = head.strip_prefix("GET ").and_then(|rest| rest.split(' ').next());
    let query = target.and_then(|target| target.strip_prefix(PATH)?.strip_prefix('?'));
    let (status, text, query) = match query.map(|query| attempt.code_in(&provider, query)) {
        None => ("404 Not Found", "This port waits for the callback of `highwater login`.".into(), None),
        Some(Err(error @ SignOnError::Refused { .. })) => ("200 OK", format!("The login has ended: {error}."), query),
        Some(Err(error)) => ("400 Bad Request", format!("`highwater login` goes on waiting, because {error}."), None),
        Some(Ok(_)) => ("200 OK", RECEIVED.into(), query),
    };
    let response = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nX-Content-Type-Options: nosniff\r\n\
         Cache-Control: no-store\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{text}",
        text.len()
    );
    // The callback counts even if the browser has left.
    let _ = stream.write_all(response.as_bytes()).await;
    query.map(String::from)
}

async fn read_head(stream: &mut TcpStream) -> Option<String> {
    let (mut limited, mut head) = (stream.take(REQUEST_BYTES_MAX), Vec::new());
    loop {
        let searched = head.len().saturating_sub(3);
        limited.read_buf(&mut head).await.ok().filter(|count| *count > 0)?;
        if head[searched..].windows(4).any(|bytes| bytes == b"\r\n\r\n") {
            return Some(String::from_utf8_lossy(&head).into_owned());
        }
    }
}
