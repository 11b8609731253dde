//! Golden scripts of one state partition. A script is a file in `golden/`. It gives each event, and after `->` the
//! records, markers and answers that follow. `golden/world.rs` lists the commands.
//!
//! `GOLDEN=write cargo test --lib golden` rewrites the scripts. Read the difference before you keep it.

mod deaths;
mod world;

use highwater_platform::disk;
use std::path::Path;
use world::World;

#[tokio::test]
async fn every_script_plays_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden");
    let names = disk::list(&folder).unwrap().into_iter().map(|entry| entry.name);
    let scripts: Vec<String> = names.filter(|name| name.ends_with(".script")).collect();
    assert!(scripts.len() >= 10, "the scripts are there: {scripts:?}");
    for name in scripts {
        let path = folder.join(&name);
        let expected = String::from_utf8(disk::read_file(&path).unwrap().unwrap()).unwrap();
        let (mut world, mut found) = (World::empty(), String::new());
        for line in expected.lines().filter(|line| !line.starts_with("    ->")) {
            found.extend([line, "\n"]);
            if !line.is_empty() && !line.starts_with('#') {
                found.extend(world.act(line).await.iter().map(|output| format!("    -> {output}\n")));
            }
        }
        if std::env::var("GOLDEN").is_ok_and(|mode| mode == "write") {
            disk::write_atomic(&path, found.as_bytes()).unwrap();
        } else {
            assert!(expected == found, "{name} now plays like this:\n{found}");
        }
    }
}
