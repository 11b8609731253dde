use super::RequestErrorKind::*;
use super::*;
use crate::disk;

fn in_directory(root: &std::path::Path) -> BucketClient {
    let (endpoint, region, key_id, secret_key, credentials_file, s3) = Default::default();
    let (location, timeout) = (Location::Directory(root.to_path_buf()), Duration::from_secs(60));
    let settings = BucketSettings { location, endpoint, region, key_id, secret_key, credentials_file, s3, timeout };
    BucketClient::open(&settings).unwrap()
}

#[tokio::test]
async fn memory_and_a_directory_behave_alike() {
    let root = tempfile::tempdir().unwrap();
    for client in [BucketClient::in_memory(), in_directory(root.path())] {
        client.put("t/0/b", vec!["ab".into(), "cd".into()]).await.unwrap();
        client.create("t/0/a", vec!["x".into()]).await.unwrap();
        assert_eq!(client.create("t/0/a", vec!["y".into()]).await.unwrap_err().kind, Exists);
        assert_eq!(client.get_range("t/0/b", 1..3).await.unwrap(), "bc");
        assert_eq!(client.get_range("t/0/b", 1..5).await.unwrap_err().kind, WrongSize);
        assert_eq!(client.get_range("t/0/b", 7..9).await.unwrap_err().kind, WrongSize);
        assert_eq!(client.get("t/0/b", 3).await.unwrap_err().kind, WrongSize);
        assert_eq!(client.get("t/0/c", 3).await.unwrap_err().kind, NotFound);
        assert_eq!(client.directories("t").await.unwrap(), ["0"]);
        let later = client.list("t/0", Some("t/0/a")).await.unwrap();
        assert_eq!(later.iter().map(|object| (object.name.as_str(), object.bytes)).collect::<Vec<_>>(), [("t/0/b", 4)]);
        client.delete(["t/0/a", "t/0/c", "t/0/b"].map(String::from).into()).await.unwrap();
        assert_eq!(client.list("t", None).await.unwrap(), []);
        assert_eq!((client.counts().requests(Operation::Put), client.counts().errors(Exists)), (3, 1));
    }
}

#[tokio::test]
async fn a_directory_that_is_gone_is_not_recreated() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("bucket");
    let client = in_directory(&root);
    disk::rename(&root, &parent.path().join("away")).unwrap();
    let (written, read) = tokio::join!(client.put("a", vec!["x".into()]), client.get("a", 1));
    assert_eq!((written.unwrap_err().kind, read.unwrap_err().kind, root.exists()), (Unavailable, Unavailable, false));
}
