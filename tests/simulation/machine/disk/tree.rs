//! The names and the space of a host's file systems. Each directory below `/` is a mount.

use super::file::{File, PAGE_BYTES, Survival};
use crate::machine::queue;
use rustix::io::{Errno, Result};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

const ROOT: usize = 0;

/// One file system with its device.
#[derive(Clone, Debug, Default)]
pub struct Mount {
    pub total_bytes: u64,
    /// The usual time of a sync.
    pub sync_time: Duration,
    /// The further time that each sync and each read from the disk takes.
    pub slowness: Rc<Cell<Duration>>,
    pub fails_writes: bool,
    pub fails_syncs: bool,
    /// The space that other programs take.
    pub foreign_bytes: u64,
    pub used_bytes: u64,
}

type Names = BTreeMap<String, usize>;
/// Names that get a new inode, or none, in one step.
type Renaming = Vec<(String, Option<usize>)>;

#[derive(Clone, Default)]
pub(super) struct Directory {
    pub visible: Names,
    durable: Names,
    unsynced: Vec<Renaming>,
}

#[derive(Clone)]
pub(super) enum Node {
    File(File),
    Directory(Directory),
}

/// The file systems of one host. Inodes are never used again, so an open file outlives its name.
#[derive(Clone)]
pub struct Disk {
    /// Each inode with the number of its mount.
    inodes: Vec<(usize, Node)>,
    pub mounts: Vec<Mount>,
    pub(super) boots: u64,
    pub mishaps: Vec<Mishap>,
}

/// An event that may have taken or changed stored bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mishap {
    PowerCut,
    /// A bit has flipped in this file.
    Flipped(PathBuf),
    /// The disk at this mount point has begun to fail.
    Failed(PathBuf),
    /// The disk at this mount point was replaced by an empty one.
    Replaced(PathBuf),
}

impl Mount {
    pub fn free_bytes(&self) -> u64 {
        self.total_bytes.saturating_sub(self.used_bytes + self.foreign_bytes)
    }
}

impl Disk {
    pub(super) fn new() -> Disk {
        let inodes = vec![(0, Node::Directory(Directory::default()))];
        Disk { inodes, mounts: Vec::new(), boots: 0, mishaps: Vec::new() }
    }

    /// Mounts an empty file system at `/name`, in the place of the one that is there. Returns its number.
    pub fn mount(&mut self, name: &str, mount: Mount) -> usize {
        let number = self.mount_number(&Path::new("/").join(name)).unwrap_or(self.mounts.len());
        self.mishaps.extend((number < self.mounts.len()).then(|| Mishap::Replaced(Path::new("/").join(name))));
        self.mounts.splice(number..self.mounts.len().min(number + 1), [mount]);
        self.inodes.push((number, Node::Directory(Directory::default())));
        self.change(ROOT, vec![(name.to_string(), Some(self.inodes.len() - 1))]);
        self.sync(ROOT);
        number
    }

    pub fn mount_number(&self, path: &Path) -> Result<usize> {
        self.find(path).map(|inode| self.inodes[inode].0)
    }

    /// Returns the paths of all files, in order.
    pub fn files(&self) -> Vec<PathBuf> {
        let (mut files, mut open) = (Vec::new(), vec![(PathBuf::from("/"), ROOT)]);
        while let Some((path, inode)) = open.pop() {
            match self.node(inode) {
                Node::File(_) => files.push(path),
                Node::Directory(names) => {
                    open.extend(names.visible.iter().rev().map(|(name, to)| (path.join(name), *to)))
                }
            }
        }
        files
    }

    /// Returns a file's bytes as readers see them, or as the disk has them. Zeros at its end may be missing.
    pub fn content(&self, path: &Path, is_durable: bool) -> &[u8] {
        let inode = if is_durable { self.find_durable(path) } else { self.find(path).ok() };
        match inode.map(|inode| self.node(inode)) {
            Some(Node::File(file)) => file.written(is_durable),
            _ => &[],
        }
    }

    /// Returns the names in a directory, in order.
    pub fn names_in(&self, directory: &Path) -> impl DoubleEndedIterator<Item = &str> {
        self.find(directory).and_then(|inode| self.names(inode)).into_iter().flat_map(Names::keys).map(String::as_str)
    }

    /// Whether every power cut would leave this path.
    pub fn is_durable(&self, path: &Path) -> bool {
        self.find_durable(path).is_some()
    }

    /// Whether every power cut would leave these bytes in one of these files.
    pub fn has_durably(&self, paths: &[&Path], bytes: &[u8]) -> bool {
        let files = paths.iter().filter_map(|path| match self.node(self.find_durable(path)?) {
            Node::File(file) => Some(file),
            Node::Directory(_) => None,
        });
        let (files, finder) = (Vec::from_iter(files), memchr::memmem::Finder::new(bytes));
        let mut parts = files.iter().map(|file| file.last_synced()).chain(files.iter().map(|file| file.written(true)));
        parts.any(|part| finder.find(part).is_some())
    }

    fn find_durable(&self, path: &Path) -> Option<usize> {
        path.iter().skip(1).try_fold(ROOT, |inode, name| match self.node(inode) {
            Node::Directory(names) => names.durable.get(name.to_str()?).copied(),
            Node::File(_) => None,
        })
    }

    /// Returns the length of a file, or 0 if there is none.
    pub fn length(&mut self, path: &Path) -> usize {
        self.find(path).and_then(|inode| self.file(inode)).map_or(0, |file| file.length())
    }

    pub fn flip_bit(&mut self, path: &Path, position: usize, bit: u8) -> Result<()> {
        self.mishaps.push(Mishap::Flipped(path.into()));
        self.file(self.find(path)?).map(|file| file.flip(position, bit))
    }

    /// Undoes some or all of the unsynced changes, empties the page cache, and changes the boot id.
    pub(in crate::machine) fn lose_power(&mut self) {
        self.boots += 1;
        self.mishaps.push(Mishap::PowerCut);
        self.rewind([Survival::None, Survival::Some, Survival::Some, Survival::All][queue::between(0..4) as usize]);
    }

    pub(super) fn rewind(&mut self, survival: Survival) {
        let old = std::mem::take(&mut self.inodes);
        self.mounts.iter_mut().for_each(|mount| mount.used_bytes = 0);
        self.restore(&old, ROOT, survival);
    }

    /// Copies an inode and all below it as they come back. An inode that comes back under two names is copied twice.
    fn restore(&mut self, old: &[(usize, Node)], inode: usize, survival: Survival) -> usize {
        let ((mount, mut node), number) = (old[inode].clone(), self.inodes.len());
        self.inodes.push((mount, Node::Directory(Directory::default())));
        match &mut node {
            Node::File(file) => {
                file.write_back(survival);
                file.drop_pages();
                file.is_named = true;
                file.allocated_bytes = file.length().next_multiple_of(PAGE_BYTES) as u64;
                self.mounts[mount].used_bytes += file.allocated_bytes;
            }
            Node::Directory(names) => {
                names.unsynced.truncate(survival.of(names.unsynced.len()));
                names.sync();
                names.durable.values_mut().for_each(|below| *below = self.restore(old, *below, survival));
                names.visible = names.durable.clone();
            }
        }
        self.inodes[number].1 = node;
        number
    }

    pub(super) fn find(&self, path: &Path) -> Result<usize> {
        path.components().try_fold(ROOT, |inode, component| match component {
            Component::RootDir => Ok(ROOT),
            name => self.names(inode)?.get(&*name.as_os_str().to_string_lossy()).copied().ok_or(Errno::NOENT),
        })
    }

    pub(super) fn node(&self, inode: usize) -> &Node {
        &self.inodes[inode].1
    }

    pub(super) fn device(&self, inode: usize) -> usize {
        self.inodes[inode].0
    }

    pub(super) fn names(&self, inode: usize) -> Result<&Names> {
        if let Node::Directory(names) = self.node(inode) { Ok(&names.visible) } else { Err(Errno::NOTDIR) }
    }

    pub(super) fn file(&mut self, inode: usize) -> Result<&mut File> {
        if let Node::File(file) = &mut self.inodes[inode].1 { Ok(file) } else { Err(Errno::ISDIR) }
    }

    /// Returns the directory of a path, its last name, and the inode that has this name.
    fn place(&self, path: &Path) -> Result<(usize, String, Option<usize>)> {
        let directory = self.find(path.parent().ok_or(Errno::EXIST)?)?;
        let name = path.file_name().ok_or(Errno::INVAL)?.to_string_lossy().into_owned();
        let present = self.names(directory)?.get(&name).copied();
        Ok((directory, name, present))
    }

    pub(super) fn create(&mut self, path: &Path, node: Node) -> Result<usize> {
        let (directory, name, present) = self.place(path)?;
        match (present, &node) {
            (Some(_), _) => return Err(Errno::EXIST),
            _ if directory == ROOT => return Err(Errno::ACCESS),
            (_, Node::Directory(_)) if self.mounts[self.device(directory)].free_bytes() == 0 => {
                return Err(Errno::NOSPC);
            }
            _ => self.inodes.push((self.device(directory), node)),
        }
        self.change(directory, vec![(name, Some(self.inodes.len() - 1))]);
        Ok(self.inodes.len() - 1)
    }

    pub(super) fn remove(&mut self, path: &Path, is_directory: bool) -> Result<()> {
        let (directory, name, present) = self.place(path)?;
        self.release(present.ok_or(Errno::NOENT)?, is_directory)?;
        self.change(directory, vec![(name, None)]);
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> Result<()> {
        let ((source, old_name, inode), (target, new_name, replaced)) = (self.place(from)?, self.place(to)?);
        let inode = inode.ok_or(Errno::NOENT)?;
        if self.device(source) != self.device(target) {
            return Err(Errno::XDEV);
        }
        match replaced {
            Some(replaced) if replaced == inode => return Ok(()),
            Some(replaced) => self.release(replaced, self.names(inode).is_ok())?,
            None => {}
        }
        let (removal, addition) = ((old_name, None), (new_name, Some(inode)));
        if source == target {
            self.change(source, vec![removal, addition]);
        } else {
            self.change(source, vec![removal]);
            self.change(target, vec![addition]);
        }
        Ok(())
    }

    /// Frees the space of an inode that loses its name.
    fn release(&mut self, inode: usize, is_directory: bool) -> Result<()> {
        if is_directory {
            return if self.names(inode)?.is_empty() { Ok(()) } else { Err(Errno::NOTEMPTY) };
        }
        self.allocate(inode, 0)?;
        self.file(inode).map(|file| file.is_named = false)
    }

    /// Gives a file the blocks for `bytes`, no more and no fewer.
    pub(super) fn allocate(&mut self, inode: usize, bytes: u64) -> Result<()> {
        let (mount, Node::File(file)) = &mut self.inodes[inode] else { return Err(Errno::ISDIR) };
        let (mount, wanted) = (&mut self.mounts[*mount], bytes.next_multiple_of(PAGE_BYTES as u64));
        if wanted > file.allocated_bytes + mount.free_bytes() {
            return Err(Errno::NOSPC);
        }
        if file.is_named {
            mount.used_bytes = (mount.used_bytes + wanted).saturating_sub(file.allocated_bytes);
        }
        file.allocated_bytes = wanted;
        Ok(())
    }

    fn change(&mut self, directory: usize, renaming: Renaming) {
        if let Node::Directory(names) = &mut self.inodes[directory].1 {
            apply(&mut names.visible, &renaming);
            names.unsynced.push(renaming);
        }
    }

    pub(super) fn sync(&mut self, inode: usize) {
        match &mut self.inodes[inode].1 {
            Node::File(file) => file.sync(),
            Node::Directory(names) => names.sync(),
        }
    }

    /// Returns all inodes on the same file system as this one.
    pub(super) fn neighbours(&self, inode: usize) -> Vec<usize> {
        (0..self.inodes.len()).filter(|other| self.device(*other) == self.device(inode)).collect()
    }
}

impl Directory {
    fn sync(&mut self) {
        self.unsynced.drain(..).for_each(|renaming| apply(&mut self.durable, &renaming));
    }
}

fn apply(names: &mut Names, renaming: &Renaming) {
    for (name, inode) in renaming {
        match inode {
            Some(inode) => names.insert(name.clone(), *inode),
            None => names.remove(name),
        };
    }
}
