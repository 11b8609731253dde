//! A line `<!-- file: PATH -->` declares that the code block below it is the whole of `docs/PATH`.

use std::fs;
use std::path::{Path, PathBuf};

fn pages(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path()) {
        // A reader may have built the examples in place.
        if path.is_dir() && !path.ends_with("node_modules") && !path.ends_with("target") {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found
}

#[test]
fn each_listing_is_the_whole_of_its_file() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let mut listings = 0;
    for page in pages(&docs) {
        let text = fs::read_to_string(&page).expect("a page");
        let (page, mut lines) = (page.display(), text.lines());
        while let Some(line) = lines.next() {
            let Some(name) = line.strip_prefix("<!-- file: ").and_then(|rest| rest.strip_suffix(" -->")) else {
                continue;
            };
            let fence = lines.find(|line| !line.starts_with("<!-- ")).unwrap_or_default();
            assert!(fence.starts_with("```"), "{page}: no code block follows the mark of {name}");
            let shown: String =
                lines.by_ref().take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect();
            let file = fs::read_to_string(docs.join(name))
                .unwrap_or_else(|error| panic!("{page} shows docs/{name}, which cannot be read: {error}"));
            assert!(shown == file, "{page} differs from docs/{name}; copy the file into the page");
            listings += 1;
        }
    }
    assert!(listings > 0, "no page has a listing, so the search is broken");
}
