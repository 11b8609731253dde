//! The operations on a bucket, each with its attempts and its deadline.

use super::counts::{Operation, RequestCounts};
use super::directory;
use super::error::{Failure, RequestError, RequestErrorKind};
use super::runtime::ClientRuntime;
use super::settings::{BucketSettings, Location};
use crate::simulated::if_simulated;
use crate::{random, threads};
use bytes::Bytes;
use futures::{StreamExt, stream};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use parking_lot::Mutex;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// The pauses between the attempts of one operation, in milliseconds. Each is stretched by chance, to at most double.
const RETRY_PAUSES_MS: [u64; 3] = [50, 200, 800];
/// Names in one page of a listing, and in one request that deletes.
const PAGE_OBJECTS: usize = 1_000;
/// Objects in one listing. A listing may take [`LIST_TIMEOUTS`] times as long as another operation.
const LISTED_MAX: usize = 4_000_000;
const LIST_TIMEOUTS: u32 = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    pub name: String,
    pub bytes: u64,
    /// When the object was written, by the bucket's clock.
    pub modified_ms: i64,
}

/// A bucket; cheap to clone. Names are relative to the prefix of its URL. Operations run on the bucket's own
/// threads, so any task may await them.
#[derive(Clone)]
pub struct BucketClient {
    backend: Arc<Backend>,
    runtime: Arc<ClientRuntime>,
}

struct Backend {
    objects: Arc<dyn ObjectStore>,
    url: String,
    /// The directory, if the bucket is one.
    root: Option<PathBuf>,
    timeout: Duration,
    counts: RequestCounts,
    injected_failure: Mutex<Option<RequestErrorKind>>,
}

impl BucketClient {
    /// Builds the client, and creates the directory if the bucket is one. Sends no request.
    pub fn open(settings: &BucketSettings) -> Result<BucketClient, RequestError> {
        if_simulated!(|simulator| {
            let url = settings.location.to_string();
            Ok(BucketClient::new(simulator.bucket(&url), url, None, settings.timeout, ClientRuntime::default()))
        });
        let failed = |failure: Failure| failure.of(format!("open {}", settings.location));
        let (objects, root) = connect(settings).map_err(failed)?;
        let runtime = ClientRuntime::start().map_err(|error| failed((&error).into()))?;
        Ok(BucketClient::new(objects, settings.location.to_string(), root, settings.timeout, runtime))
    }

    /// Returns an empty bucket for tests, which runs on the caller's runtime.
    pub fn in_memory() -> BucketClient {
        BucketClient::new(
            Arc::new(InMemory::new()),
            "memory:".into(),
            None,
            Duration::from_secs(60),
            ClientRuntime::default(),
        )
    }

    fn new(
        objects: Arc<dyn ObjectStore>,
        url: String,
        root: Option<PathBuf>,
        timeout: Duration,
        runtime: ClientRuntime,
    ) -> BucketClient {
        let (counts, injected_failure) = Default::default();
        let backend = Backend { objects, url, root, timeout, counts, injected_failure };
        BucketClient { backend: Arc::new(backend), runtime: Arc::new(runtime) }
    }

    /// Lets every operation fail at once, for tests. `None` ends that.
    pub fn set_failing(&self, kind: Option<RequestErrorKind>) {
        *self.backend.injected_failure.lock() = kind;
    }

    pub fn url(&self) -> &str {
        &self.backend.url
    }

    pub fn counts(&self) -> &RequestCounts {
        &self.backend.counts
    }

    /// Runs `work` on the client's threads.
    pub fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.runtime.spawn(work)
    }

    /// Runs `work` on the client's threads, and waits for it. Dropping the future cancels the work. Returns `None`
    /// while the node stops.
    pub async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        self.runtime.run(work).await
    }

    /// Writes an object with one request. The name must have a random part, so that no other writer uses it.
    pub async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<(), RequestError> {
        self.write(name, parts, PutMode::Overwrite).await
    }

    /// Writes an object unless its name is taken. After a lost response, the name may be taken by this very call.
    pub async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<(), RequestError> {
        self.write(name, parts, PutMode::Create).await
    }

    async fn write(&self, name: &str, parts: Vec<Bytes>, mode: PutMode) -> Result<(), RequestError> {
        let payload = PutPayload::from_iter(parts);
        let attempt = move |objects: Arc<dyn ObjectStore>, path: Path| {
            let (payload, mode) = (payload.clone(), mode.clone());
            async move { Ok(objects.put_opts(&path, payload, mode.into()).await?) }
        };
        self.perform(Operation::Put, name, attempt).await?;
        Ok(())
    }

    pub async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, RequestError> {
        self.read(name, None, 0..bytes_max.saturating_add(1)).await
    }

    /// Returns exactly the bytes of `range`.
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes, RequestError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let length = range.end - range.start;
        self.read(name, Some(range), length..length.saturating_add(1)).await
    }

    async fn read(&self, name: &str, range: Option<Range<u64>>, lengths: Range<u64>) -> Result<Bytes, RequestError> {
        let attempt = move |objects: Arc<dyn ObjectStore>, path: Path| {
            let (options, lengths) = (GetOptions::new().with_range(range.clone()), lengths.clone());
            async move {
                let found = objects.get_opts(&path, options).await?;
                if !lengths.contains(&found.range.end.saturating_sub(found.range.start)) {
                    return Err(Failure::new(RequestErrorKind::WrongSize, format!("it has {} bytes", found.meta.size)));
                }
                Ok(found.bytes().await?)
            }
        };
        self.perform(Operation::Get, name, attempt).await
    }

    pub async fn size(&self, name: &str) -> Result<u64, RequestError> {
        self.perform(Operation::Get, name, |objects, path| async move { Ok(objects.head(&path).await?.size) }).await
    }

    /// Deletes objects. A missing one is no error.
    pub async fn delete(&self, names: Vec<String>) -> Result<(), RequestError> {
        for page in names.chunks(PAGE_OBJECTS) {
            let paths: Vec<Path> = page.iter().map(|name| path_of(name)).collect();
            let attempt = move |objects: Arc<dyn ObjectStore>, _| {
                let mut results = objects.delete_stream(stream::iter(paths.clone()).map(Ok).boxed());
                async move {
                    while let Some(result) = results.next().await {
                        match result.map_err(Failure::from) {
                            Err(failure) if failure.kind != RequestErrorKind::NotFound => return Err(failure),
                            _ => {}
                        }
                    }
                    Ok(())
                }
            };
            self.perform(Operation::Delete, &page[0], attempt).await?;
        }
        Ok(())
    }

    /// Returns the objects below `directory` in the order of their names. With `after`, only those with higher names.
    pub async fn list(&self, directory: &str, after: Option<&str>) -> Result<Vec<ObjectInfo>, RequestError> {
        let offset = after.map(path_of);
        let attempt = move |objects: Arc<dyn ObjectStore>, path: Path| {
            let mut listing = match &offset {
                Some(offset) => objects.list_with_offset(Some(&path), offset),
                None => objects.list(Some(&path)),
            };
            async move {
                let mut found = Vec::new();
                while let Some(object) = listing.next().await.transpose()? {
                    if found.len() == LISTED_MAX {
                        return Err(Failure::new(
                            RequestErrorKind::WrongSize,
                            format!("more than {LISTED_MAX} objects"),
                        ));
                    }
                    let modified_ms = object.last_modified.timestamp_millis();
                    found.push(ObjectInfo { name: object.location.into(), bytes: object.size, modified_ms });
                }
                found.sort_unstable_by(|a, b| a.name.cmp(&b.name));
                Ok(found)
            }
        };
        let mut found = self.perform(Operation::List, directory, attempt).await?;
        self.counts().add_requests(Operation::List, found.len() / PAGE_OBJECTS);
        // Some services ignore the offset.
        found.retain(|object| after.is_none_or(|after| object.name.as_str() > after));
        Ok(found)
    }

    /// Returns the last parts of the names of the directories directly below `directory`.
    pub async fn directories(&self, directory: &str) -> Result<Vec<String>, RequestError> {
        let attempt = |objects: Arc<dyn ObjectStore>, path: Path| async move {
            Ok(objects.list_with_delimiter(Some(&path)).await?.common_prefixes)
        };
        let found = self.perform(Operation::List, directory, attempt).await?;
        self.counts().add_requests(Operation::List, found.len() / PAGE_OBJECTS);
        Ok(found.iter().filter_map(|path| path.filename().map(str::to_string)).collect())
    }

    /// Removes the remains of interrupted writes below `directory`. Only a directory bucket has any.
    pub async fn remove_unfinished_writes(&self, directory: &str) {
        let Some(path) = self.backend.root.as_ref().map(|root| root.join(directory)) else { return };
        let age_min = self.backend.timeout * 2;
        let removal =
            async move { threads::spawn_blocking(move || directory::remove_staged_files(&path, age_min)).await };
        // A failure leaves the files for the next call.
        let _ = self.runtime.run(removal).await;
    }

    /// Runs `attempt` on the client's threads until it succeeds, fails for good, or the time is over.
    async fn perform<T, F>(
        &self,
        operation: Operation,
        name: &str,
        mut attempt: impl FnMut(Arc<dyn ObjectStore>, Path) -> F + Send + 'static,
    ) -> Result<T, RequestError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let (backend, path) = (self.backend.clone(), path_of(name));
        let timeout = backend.timeout * if operation == Operation::List { LIST_TIMEOUTS } else { 1 };
        let attempts = async move {
            let mut pauses = RETRY_PAUSES_MS.into_iter();
            loop {
                backend.counts.add_requests(operation, 1);
                let injected = *backend.injected_failure.lock();
                let failure = match backend.check_available(injected).await {
                    Ok(()) => match attempt(backend.objects.clone(), path.clone()).await {
                        Ok(value) => return Ok(value),
                        Err(failure) => failure,
                    },
                    Err(failure) => failure,
                };
                backend.counts.add_error(failure.kind);
                match pauses.next().filter(|_| failure.kind.is_transient() && injected.is_none()) {
                    Some(ms) => tokio::time::sleep(Duration::from_millis(random::between(ms..ms * 2))).await,
                    None => return Err(failure),
                }
            }
        };
        let failure = match self.runtime.run(async move { tokio::time::timeout(timeout, attempts).await }).await {
            Some(Ok(Ok(value))) => return Ok(value),
            Some(Ok(Err(failure))) => failure,
            Some(Err(_)) => {
                self.counts().add_error(RequestErrorKind::Timeout);
                Failure::new(RequestErrorKind::Timeout, format!("no success within {timeout:?}"))
            }
            None => Failure::new(RequestErrorKind::Unavailable, "this node is stopping"),
        };
        Err(failure.of(format!("{} {}/{name}", operation.verb(), self.url())))
    }
}

impl Backend {
    async fn check_available(&self, injected: Option<RequestErrorKind>) -> Result<(), Failure> {
        match (injected, &self.root) {
            (Some(kind), _) => Err(Failure::new(kind, "injected")),
            (None, Some(root)) => directory::check_root(root.clone()).await,
            (None, None) => Ok(()),
        }
    }
}

/// Takes a name from a listing as it is, so that its escapes are not escaped again.
fn path_of(name: &str) -> Path {
    Path::parse(name).unwrap_or_else(|_| Path::from(name))
}

fn connect(settings: &BucketSettings) -> Result<(Arc<dyn ObjectStore>, Option<PathBuf>), Failure> {
    match &settings.location {
        Location::Directory(root) => Ok((directory::open(root)?, Some(root.clone()))),
        #[cfg(feature = "cloud-stores")]
        Location::Cloud { cloud, bucket, prefix } => {
            let objects = super::cloud::open(*cloud, bucket, settings)
                .map_err(|error| Failure { kind: RequestErrorKind::Settings, ..Failure::from(error) })?;
            Ok((Arc::new(object_store::prefix::PrefixStore::new(objects, path_of(prefix))), None))
        }
        #[cfg(not(feature = "cloud-stores"))]
        Location::Cloud { .. } => {
            Err(Failure::new(RequestErrorKind::Settings, "this binary was built without the feature cloud-stores"))
        }
    }
}

#[cfg(test)]
mod tests;
