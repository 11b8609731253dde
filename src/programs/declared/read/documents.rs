//! Reads all documents of the given paths, and gathers their mistakes.

use super::node::Node;
use super::reader::Reader;
use super::{files, own, schemas, strimzi, yaml};
use crate::declaration::Declaration;
use crate::error::Mistake;
use anyhow::{anyhow, bail, ensure};
use highwater_text::escape::escaped;
use highwater_text::words::counted;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub(crate) use super::own::ENTITY_KEYS;

const MISTAKES_SHOWN: usize = 20;

/// Reads files, directories, and standard input for "-". `secrets` has a directory for each Kubernetes Secret.
pub fn read(paths: &[PathBuf], secrets: Option<&Path>) -> anyhow::Result<Declaration> {
    if let Some(secrets) = secrets {
        ensure!(secrets.is_dir(), "--secrets needs a directory, and {} is none", secrets.display());
    }
    let mut reader = Reader { secrets: secrets.map(PathBuf::from), bytes_left: files::BYTES_MAX, ..Reader::default() };
    let (mut expanded_left, mut seen, mut by_file) = (yaml::EXPANDED_BYTES_MAX, BTreeSet::new(), Vec::new());
    let mut file_count = 0;
    for path in paths {
        let is_directory = path != "-" && path.is_dir();
        let mut has_documents = false;
        for file in if is_directory { files::find(path)? } else { vec![path.clone()] } {
            let real = file.canonicalize().unwrap_or_else(|_| file.clone());
            file_count += 1;
            if !seen.insert(real.clone()) {
                has_documents = true;
                continue;
            }
            let source = Some(file.as_path()).filter(|file| *file != "-");
            let text = files::read_text(source, &mut reader.bytes_left).map_err(|reason| anyhow!(reason))?;
            let name = shown_path(&file);
            reader.directory = file.parent().map(PathBuf::from).unwrap_or_default();
            has_documents |= read_file(&mut reader, &name, &text, &mut expanded_left);
            by_file.push((is_directory.then_some(real), std::mem::take(&mut reader.mistakes)));
        }
        reader.declared.empty_paths.extend((!has_documents).then(|| shown_path(path)));
    }
    let Reader { mut declared, attachments, .. } = reader;
    declared.empty_paths.dedup();
    ensure!(file_count > 0, "{} has no file that ends in .yaml, .yml or .json", declared.empty_paths.join(", "));
    by_file.retain(|(found, _)| found.as_ref().is_none_or(|file| !attachments.contains(file)));
    let mistakes = Vec::from_iter(by_file.into_iter().flat_map(|(_, all)| all).chain(declared.mistakes_of_topics()));
    refuse(&mistakes)?;
    declared.versions = schemas::in_order(declared.versions);
    Ok(declared)
}

fn shown_path(path: &Path) -> String {
    if path == "-" { "standard input".into() } else { path.display().to_string() }
}

/// Returns whether the file has a document that could declare something.
fn read_file(reader: &mut Reader, name: &str, text: &str, expanded_left: &mut usize) -> bool {
    let documents = yaml::parse(name, text, expanded_left).map_err(|mistake| reader.mistakes.push(mistake));
    // A generator that fails leaves a file without documents, or a hollow document.
    if documents.iter().flatten().all(Node::is_null) || documents.iter().flatten().any(is_hollow) {
        reader.declared.empty_paths.push(name.into());
    }
    let mut has_documents = false;
    for document in documents.iter().flatten().filter(|document| !document.is_null()) {
        let done = match document.find("kind") {
            Some(_) => strimzi::read(reader, document),
            None => own::read(reader, document).map(|()| true),
        };
        has_documents |= done.map_err(|mistake| reader.mistakes.push(mistake)).unwrap_or(true);
    }
    reader.mistakes.sort_by_key(|mistake| mistake.place.line);
    has_documents
}

/// Tells whether a document has keys but no values, as a template leaves it when its loop gives nothing. A list without
/// items is hollow too, because `kubectl get` prints one for a wrong namespace.
fn is_hollow(document: &Node) -> bool {
    if document.find("kind").is_some() {
        return document.find("items").is_some_and(|items| items.items().is_ok_and(<[Node]>::is_empty));
    }
    let entries = document.entries().unwrap_or_default();
    !entries.is_empty() && entries.iter().all(|entry| entry.value.is_null() || own::holds_anchors(&entry.key))
}

fn refuse(mistakes: &[Mistake]) -> anyhow::Result<()> {
    let shown = |mistake: &Mistake| escaped(&format!("{:.1000}", mistake.to_string())).into_owned();
    match mistakes {
        [] => Ok(()),
        [only] => bail!("{}", shown(only)),
        _ => {
            let lines =
                String::from_iter(mistakes.iter().take(MISTAKES_SHOWN).map(|one| format!("\n  {}", shown(one))));
            let more = if mistakes.len() > MISTAKES_SHOWN { "\n  …" } else { "" };
            bail!("the files have {}:{lines}{more}", counted(mistakes.len() as u64, "mistake"))
        }
    }
}
