//! The console's templates and assets, which are part of the binary.

use highwater_platform::disk;
use include_dir::{Dir, include_dir};
use std::borrow::Cow;
use std::path::PathBuf;

static TEMPLATES: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/templates");
static ASSETS: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/assets");

/// Returns the directory in `CONSOLE_SOURCES`. A debug build reads the files from there, so that edits need no build.
pub(crate) fn sources() -> Option<PathBuf> {
    std::env::var_os("CONSOLE_SOURCES").filter(|_| cfg!(debug_assertions)).map(PathBuf::from)
}

pub(crate) fn template(name: &str) -> Option<String> {
    let bytes = match sources() {
        Some(sources) => disk::read_file(&sources.join("templates").join(name)).ok()??,
        None => TEMPLATES.get_file(name)?.contents().to_vec(),
    };
    String::from_utf8(bytes).ok()
}

/// Returns the content type and the bytes of an asset.
pub(crate) fn asset(name: &str) -> Option<(&'static str, Cow<'static, [u8]>)> {
    let (stem, extension) = name.split_once('.')?;
    let content_type = match extension {
        _ if !stem.bytes().all(|byte| byte.is_ascii_lowercase()) => return None,
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => return None,
    };
    let bytes = match sources() {
        Some(sources) => disk::read_file(&sources.join("assets").join(name)).ok()??.into(),
        None => ASSETS.get_file(name)?.contents().into(),
    };
    Some((content_type, bytes))
}

#[cfg(test)]
pub(crate) fn template_names() -> Vec<&'static str> {
    let files = TEMPLATES.files().chain(TEMPLATES.dirs().flat_map(Dir::files));
    files.filter_map(|file| file.path().to_str()).collect()
}
