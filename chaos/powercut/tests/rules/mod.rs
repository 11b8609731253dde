//! The rules of a power cut: random operations, and a model that remembers every version of every file and folder since
//! its last sync. They test this library, and the simulator's disk in `tests/simulation`.

use powercut::Policy;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Clone, Debug)]
pub enum Op {
    Write {
        path: usize,
        offset: usize,
        length: usize,
        byte: u8,
    },
    SetLength {
        path: usize,
        length: usize,
    },
    Empty {
        path: usize,
    },
    SyncFile {
        path: usize,
    },
    Rename {
        from: usize,
        to: usize,
    },
    Link {
        from: usize,
        to: usize,
    },
    Unlink {
        path: usize,
    },
    MakeDir {
        dir: usize,
    },
    RemoveDir {
        dir: usize,
    },
    SyncDir {
        dir: usize,
    },
    /// The process dies and starts again; the machine goes on.
    Restart,
}

pub const DIRS: [&str; 3] = ["", "x", "y"];
/// Folder and name.
pub const PATHS: [(usize, &str); 6] = [(0, "a"), (0, "b"), (1, "a"), (1, "b"), (2, "a"), (2, "c")];

pub fn ops() -> impl Strategy<Value = Vec<Op>> {
    let path = || 0..PATHS.len();
    let op = prop_oneof![
        8 => (path(), 0..6000usize, 1..5000usize, 1..=255u8)
            .prop_map(|(path, offset, length, byte)| Op::Write { path, offset, length, byte }),
        2 => (path(), 0..8000usize).prop_map(|(path, length)| Op::SetLength { path, length }),
        1 => path().prop_map(|path| Op::Empty { path }),
        4 => path().prop_map(|path| Op::SyncFile { path }),
        3 => (path(), path()).prop_map(|(from, to)| Op::Rename { from, to }),
        1 => (path(), path()).prop_map(|(from, to)| Op::Link { from, to }),
        2 => path().prop_map(|path| Op::Unlink { path }),
        3 => (1..DIRS.len()).prop_map(|dir| Op::MakeDir { dir }),
        1 => (1..DIRS.len()).prop_map(|dir| Op::RemoveDir { dir }),
        3 => (0..DIRS.len()).prop_map(|dir| Op::SyncDir { dir }),
        1 => Just(Op::Restart),
    ];
    prop::collection::vec(op, 1..60)
}

/// A file's bytes or a folder's names, as the disk under test shows them.
pub enum Found {
    File(Vec<u8>),
    Dir(Vec<String>),
    Nothing,
}

pub type Look<'a> = &'a dyn Fn(&Path) -> Found;

type Names = BTreeMap<String, usize>;

/// Versions since the last sync. The first is durable, and a reader sees the last.
#[derive(Clone, Debug)]
enum Node {
    File(Vec<Vec<u8>>),
    Dir(Vec<Names>),
}

pub struct Model {
    nodes: Vec<Node>,
}

impl Model {
    pub fn new() -> Model {
        Model { nodes: vec![Node::Dir(vec![Names::new()])] }
    }

    fn names(&self, dir: usize) -> &Names {
        match &self.nodes[dir] {
            Node::Dir(versions) => versions.last().unwrap(),
            Node::File(_) => panic!("a folder"),
        }
    }

    /// Returns the node of a folder of `DIRS`, if it exists.
    fn dir(&self, dir: usize) -> Option<usize> {
        if dir == 0 { Some(0) } else { self.names(0).get(DIRS[dir]).copied() }
    }

    fn file(&self, path: usize) -> Option<usize> {
        let (dir, name) = PATHS[path];
        self.names(self.dir(dir)?).get(name).copied()
    }

    fn change_names(&mut self, dir: usize, change: impl FnOnce(&mut Names)) {
        let mut names = self.names(dir).clone();
        change(&mut names);
        let Node::Dir(versions) = &mut self.nodes[dir] else { panic!("a folder") };
        versions.push(names);
    }

    fn change_file(&mut self, file: usize, change: impl FnOnce(&mut Vec<u8>)) {
        let Node::File(versions) = &mut self.nodes[file] else { panic!("a file") };
        let mut bytes = versions.last().unwrap().clone();
        change(&mut bytes);
        versions.push(bytes);
    }

    fn sync(&mut self, node: usize, is_forgotten: bool) {
        match &mut self.nodes[node] {
            _ if is_forgotten => {}
            Node::File(versions) => drop(versions.drain(..versions.len() - 1)),
            Node::Dir(versions) => drop(versions.drain(..versions.len() - 1)),
        }
    }

    /// Makes an operation. Returns `None` if its file or folder is missing, or exists already; the disk must then skip it.
    pub fn step(&mut self, op: &Op, forgets_syncs: bool) -> Option<()> {
        match *op {
            Op::Write { path, offset, length, byte } => {
                let folder = self.dir(PATHS[path].0)?;
                let file =
                    self.file(path).unwrap_or_else(|| self.add(folder, PATHS[path].1, Node::File(vec![Vec::new()])));
                self.change_file(file, |content| {
                    content.resize(content.len().max(offset + length), 0);
                    content[offset..offset + length].fill(byte);
                });
            }
            Op::SetLength { path, length } => self.change_file(self.file(path)?, |content| content.resize(length, 0)),
            Op::Empty { path } => self.change_file(self.file(path)?, Vec::clear),
            Op::SyncFile { path } => self.sync(self.file(path)?, forgets_syncs),
            Op::SyncDir { dir } => self.sync(self.dir(dir)?, forgets_syncs),
            Op::Rename { from, to } => {
                let (file, source, target) = (self.file(from)?, self.dir(PATHS[from].0)?, self.dir(PATHS[to].0)?);
                if self.file(to) == Some(file) {
                    return Some(());
                }
                let (from, to) = (PATHS[from].1, PATHS[to].1.to_string());
                if source == target {
                    self.change_names(source, |names| {
                        names.remove(from);
                        names.insert(to, file);
                    });
                } else {
                    self.change_names(source, |names| _ = names.remove(from));
                    self.change_names(target, |names| _ = names.insert(to, file));
                }
            }
            Op::Link { from, to } => {
                let (file, folder) = (self.file(from)?, self.dir(PATHS[to].0).filter(|_| self.file(to).is_none())?);
                self.change_names(folder, |names| _ = names.insert(PATHS[to].1.to_string(), file));
            }
            Op::Unlink { path } => {
                self.file(path)?;
                self.change_names(self.dir(PATHS[path].0)?, |names| _ = names.remove(PATHS[path].1));
            }
            Op::MakeDir { dir } if self.dir(dir).is_some() => return None,
            Op::MakeDir { dir } => _ = self.add(0, DIRS[dir], Node::Dir(vec![Names::new()])),
            // The disk must refuse a folder that is not empty.
            Op::RemoveDir { dir } if !self.names(self.dir(dir)?).is_empty() => {}
            Op::RemoveDir { dir } => self.change_names(0, |names| _ = names.remove(DIRS[dir])),
            Op::Restart => {}
        }
        Some(())
    }

    fn add(&mut self, dir: usize, name: &str, node: Node) -> usize {
        self.nodes.push(node);
        let added = self.nodes.len() - 1;
        self.change_names(dir, |names| _ = names.insert(name.to_string(), added));
        added
    }

    /// Checks that the disk holds a state that the policy allows.
    pub fn check(&self, look: Look, path: &Path, node: usize, policy: Policy) -> Result<(), String> {
        match &self.nodes[node] {
            Node::File(versions) => {
                let Found::File(found) = look(path) else { return Err(format!("{} is no file", path.display())) };
                let allowed = allowed(versions, policy);
                let length_fits = allowed.iter().any(|version| version.len() == found.len());
                let wrong =
                    (0..found.len()).find(|at| !allowed.iter().any(|v| v.get(*at).copied().unwrap_or(0) == found[*at]));
                match (length_fits, wrong) {
                    (true, None) => Ok(()),
                    (false, _) => Err(format!("{}: length {}", path.display(), found.len())),
                    (_, Some(at)) => Err(format!("{}: byte {at} is {}", path.display(), found[at])),
                }
            }
            Node::Dir(versions) => {
                let mut why = String::new();
                for version in allowed(versions, policy) {
                    match self.check_names(look, path, version, policy) {
                        Ok(()) => return Ok(()),
                        Err(error) => why = error,
                    }
                }
                Err(why)
            }
        }
    }

    fn check_names(&self, look: Look, path: &Path, names: &Names, policy: Policy) -> Result<(), String> {
        let Found::Dir(mut found) = look(path) else { return Err(format!("{} is no folder", path.display())) };
        found.sort();
        if !found.iter().eq(names.keys()) {
            return Err(format!("{}: {found:?} instead of {names:?}", path.display()));
        }
        names.iter().try_for_each(|(name, node)| self.check(look, &path.join(name), *node, policy))
    }
}

fn allowed<T>(versions: &[T], policy: Policy) -> &[T] {
    match policy {
        Policy::KeepAll => &versions[versions.len() - 1..],
        Policy::DropAll => &versions[..1],
        Policy::Random { .. } => versions,
    }
}
