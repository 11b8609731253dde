//! An HTTP proxy that makes a bucket slow, down, full or throttling. It serves one request on each connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SOCKET_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Closes the connection without a response.
    Down,
    /// Does not respond until the client gives up.
    Slow,
    /// Refuses writes.
    Full,
    /// Refuses the writes of segments, and takes smaller objects.
    NearlyFull,
    Throttling,
    /// Carries out writes, but loses their responses.
    LosesResponses,
    /// Refuses writes without a checksum.
    DemandsChecksums,
}

pub struct Proxy {
    pub address: String,
    fault: Arc<Mutex<Option<Fault>>>,
}

impl Proxy {
    pub fn start(port: u16, target: String) -> Proxy {
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("a reserved port");
        let fault = Arc::new(Mutex::new(None));
        let shared = Arc::downgrade(&fault);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(fault) = shared.upgrade() else { return };
                let (fault, target) = (*fault.lock().unwrap(), target.clone());
                std::thread::spawn(move || serve(client, &target, fault));
            }
        });
        Proxy { address: format!("127.0.0.1:{port}"), fault }
    }

    pub fn set(&self, fault: Option<Fault>) {
        *self.fault.lock().unwrap() = fault;
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // The listener's thread ends at its next connection.
        self.fault = Arc::default();
        let _ = TcpStream::connect(&self.address);
    }
}

fn serve(mut client: TcpStream, target: &str, fault: Option<Fault>) -> io::Result<()> {
    client.set_read_timeout(Some(SOCKET_TIMEOUT))?;
    let request = read_request(&client)?;
    let is_write = request.starts_with(b"PUT ");
    let head = String::from_utf8_lossy(&request[..request.len().min(4_096)]).to_ascii_lowercase();
    // S3 does this in a bucket with Object Lock, and MinIO does not.
    if is_write && fault == Some(Fault::DemandsChecksums) && !head.contains("\r\nx-amz-checksum-sha256:") {
        return refuse(client, "400 Bad Request", "InvalidRequest");
    }
    match fault {
        Some(Fault::Down) => return Ok(()),
        Some(Fault::Slow) => return client.read(&mut [0]).map(drop),
        Some(Fault::Throttling) => return refuse(client, "503 Service Unavailable", "SlowDown"),
        Some(Fault::Full) if is_write => return refuse(client, "507 Insufficient Storage", "XMinioStorageFull"),
        Some(Fault::NearlyFull) if is_write && head.lines().next().is_some_and(|line| line.contains(".segment ")) => {
            return refuse(client, "507 Insufficient Storage", "XMinioStorageFull");
        }
        _ => {}
    }
    let (mut server, mut response) = (TcpStream::connect(target)?, Vec::new());
    server.set_read_timeout(Some(SOCKET_TIMEOUT))?;
    server.write_all(&request)?;
    server.read_to_end(&mut response)?;
    if is_write && fault == Some(Fault::LosesResponses) { Ok(()) } else { client.write_all(&response) }
}

/// Returns the request, with a header that asks the server to close the connection after its response.
fn read_request(client: &TcpStream) -> io::Result<Vec<u8>> {
    let (mut reader, mut head, mut length) = (BufReader::new(client), String::new(), 0);
    for line in reader.by_ref().lines() {
        let line = line?;
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
        head += &format!("{line}\r\n");
    }
    let mut request = format!("{head}Connection: close\r\n\r\n").into_bytes();
    reader.take(length).read_to_end(&mut request)?;
    Ok(request)
}

fn refuse(mut client: TcpStream, status: &str, code: &str) -> io::Result<()> {
    let body = format!("<Error><Code>{code}</Code></Error>");
    write!(client, "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}
