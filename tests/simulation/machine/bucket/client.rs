//! A node's handle of a bucket: the operations of `ObjectStore` that `platform::bucket` uses.

use super::objects::{Bucket, Effect, Object};
use super::requests::{self, refusal};
use crate::machine::host::FIRST_WALL_MS;
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use object_store::path::Path;
use object_store::*;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

#[derive(Clone, Debug)]
struct Store {
    url: String,
}

pub(in crate::machine) fn open(url: &str) -> Arc<dyn ObjectStore> {
    Arc::new(Store { url: url.to_string() })
}

#[async_trait]
impl ObjectStore for Store {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let (name, bytes) = (location.to_string(), Bytes::from(payload));
        let put = move |bucket: &mut Bucket, arrival| {
            if options.mode == PutMode::Create && bucket.objects.contains_key(&name) {
                return Err(refusal("412 Precondition Failed", "PreconditionFailed"));
            }
            bucket.change(name, Effect::Written(bytes), arrival);
            Ok(PutResult { e_tag: None, version: None, extensions: Default::default() })
        };
        requests::send(self.url.clone(), "put", location.to_string(), put).await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let name = location.to_string();
        let get = move |bucket: &mut Bucket, _| {
            let object = bucket.objects.get(&name).ok_or_else(|| refusal("404 Not Found", "NoSuchKey"))?;
            let size = object.bytes.len() as u64;
            let range = options.range.map_or(Ok(0..size), |range| range.as_range(size));
            let range = range.map_err(|_| refusal("416 Range Not Satisfiable", "InvalidRange"))?;
            let payload = stream::iter([Ok(object.bytes.slice(range.start as usize..range.end as usize))]);
            let (payload, meta) = (GetResultPayload::Stream(payload.boxed()), describe((&name, object)));
            Ok(GetResult { payload, meta, range, attributes: Attributes::new(), extensions: Default::default() })
        };
        requests::send(self.url.clone(), "get", location.to_string(), get).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let url = self.url.clone();
        let deleted = locations.try_collect().and_then(|paths: Vec<Path>| {
            let names = Vec::from_iter(paths.iter().map(Path::to_string));
            requests::send(url, "delete", names.join(" "), move |bucket, arrival| {
                names.into_iter().for_each(|name| bucket.change(name, Effect::Deleted, arrival));
                Ok(stream::iter(paths.into_iter().map(Ok)))
            })
        });
        deleted.try_flatten_stream().boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let directory = prefix.map(Path::to_string).unwrap_or_default();
        let listed = requests::send(self.url.clone(), "list", directory.clone(), move |bucket, _| {
            Ok(stream::iter(Vec::from_iter(bucket.below(&directory).map(describe).map(Ok))))
        });
        listed.try_flatten_stream().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let prefix = prefix.cloned().unwrap_or_default();
        let (mut objects, mut directories) = (Vec::new(), BTreeSet::new());
        for object in self.list(Some(&prefix)).try_collect::<Vec<_>>().await? {
            let parts = Vec::from_iter(object.location.parts().skip(prefix.parts().count()));
            match parts.len() {
                1 => objects.push(object.clone()),
                _ => drop(directories.insert(prefix.clone().join(parts[0].clone()))),
            }
        }
        Ok(ListResult { common_prefixes: directories.into_iter().collect(), objects, extensions: Default::default() })
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        unimplemented!("the simulated bucket takes no multipart uploads")
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        unimplemented!("the simulated bucket copies no objects")
    }
}

fn describe((name, object): (&String, &Object)) -> ObjectMeta {
    ObjectMeta {
        location: Path::parse(name).expect("the name came from a path"),
        last_modified: (UNIX_EPOCH + Duration::from_millis(FIRST_WALL_MS as u64) + object.written_at).into(),
        size: object.bytes.len() as u64,
        e_tag: None,
        version: None,
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}
