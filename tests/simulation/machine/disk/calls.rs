//! The system calls of a simulated process. Each change counts towards a planned death, may fail, and is traced.

use super::file::{File, PAGE_BYTES, Survival};
use super::table;
use super::tree::{Directory, Disk, Node};
use crate::machine::host::Host;
use crate::machine::process::{Death, ProcessId};
use crate::machine::{queue, thread, trace};
use highwater_platform::clock;
use highwater_platform::disk::system::{Descriptor, Entry, FileSystem, Opening, PathKind, Space, Stat, SyncExtent};
use rustix::io::{Errno, Result};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

/// One in so many reads of the page cache finds that the kernel has evicted the page.
const EVICTED_ONE_IN: u64 = 200;

thread_local! {
    /// The processes that die after so many more changes of their disks.
    static DOOMED: RefCell<BTreeMap<ProcessId, (u64, Death)>> = const { RefCell::new(BTreeMap::new()) };
    /// The processes whose count begins with their next rename.
    static WAITING: RefCell<BTreeMap<ProcessId, (Renamed, u64, Death)>> = const { RefCell::new(BTreeMap::new()) };
    /// The disk as the last process that died at a change saw it. That process runs on until its turn ends.
    static SHADOW: RefCell<Option<Disk>> = const { RefCell::new(None) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Renamed {
    Anything,
    Directory,
}

impl ProcessId {
    /// Lets the process make so many more changes on its disks. It dies in the place of the next one.
    pub fn die_after(self, changes: u64, death: Death) {
        DOOMED.with_borrow_mut(|doomed| doomed.insert(self, (changes, death)));
    }

    /// As [`ProcessId::die_after`], from the next rename on. Renames are rare, and each commits a change of many steps.
    pub fn die_after_rename(self, renamed: Renamed, changes: u64, death: Death) {
        WAITING.with_borrow_mut(|waiting| waiting.insert(self, (renamed, changes, death)));
    }
}

fn host() -> Host {
    queue::running().host()
}

fn with<T>(work: impl FnOnce(&mut Disk) -> Result<T>) -> Result<T> {
    match queue::running().is_alive() {
        true => table::of(host(), work),
        false => SHADOW.with_borrow_mut(|shadow| work(shadow.as_mut().ok_or(Errno::IO)?)),
    }
}

/// Makes one change of the running process.
fn change<T>(verb: &str, number: usize, bytes: &[u8], work: impl FnOnce(&mut Disk) -> Result<T>) -> Result<T> {
    let process = queue::running();
    let count_down =
        |(left, death): &mut (u64, Death)| (std::mem::replace(left, left.saturating_sub(1)) == 0).then_some(*death);
    if process.is_alive()
        && let Some(death) = DOOMED.with_borrow_mut(|doomed| doomed.get_mut(&process).and_then(count_down))
    {
        let object = if number == 0 { String::from_utf8_lossy(bytes).into_owned() } else { format!("inode {number}") };
        trace::tell(format_args!("dies before it {verb} {object}"));
        SHADOW.set(Some(table::of(host(), |disk| disk.clone())));
        process.die(death);
    }
    trace::record(host(), verb, number as u64, bytes);
    with(work)
}

/// As [`change`], for a name. It fails on a disk that fails writes.
fn change_name<T>(verb: &str, path: &Path, work: impl FnOnce(&mut Disk) -> Result<T>) -> io::Result<T> {
    Ok(change(verb, 0, path.as_os_str().as_encoded_bytes(), |disk| {
        check_writable(disk, disk.find(path.parent().unwrap_or(path))?)?;
        work(disk)
    })?)
}

fn check_writable(disk: &Disk, inode: usize) -> Result<()> {
    if disk.mounts[disk.device(inode)].fails_writes { Err(Errno::IO) } else { Ok(()) }
}

fn charge(disk: &Disk, inode: usize) {
    let mount = &disk.mounts[disk.device(inode)];
    thread::charge(queue::around(mount.sync_time), &mount.slowness);
}

fn stat(disk: &Disk, inode: usize) -> Stat {
    let (kind, length, allocated_bytes, modified_ms) = match disk.node(inode) {
        Node::File(file) => (PathKind::File, file.length() as u64, file.allocated_bytes, file.modified_ms),
        Node::Directory(_) => (PathKind::Folder, 0, 0, 0),
    };
    Stat { kind, inode: inode as u64, device: disk.device(inode) as u64, length, allocated_bytes, modified_ms }
}

pub(in crate::machine) struct Calls;

/// An inode of the host whose process has opened it.
#[derive(Debug)]
struct Open {
    inode: usize,
    is_direct: AtomicBool,
}

impl FileSystem for Calls {
    fn open(&self, path: &Path, how: Opening) -> io::Result<Box<dyn Descriptor>> {
        let inode = match (with(|disk| disk.find(path)), how) {
            (Err(Errno::NOENT), Opening::OrCreate) => {
                let mut file = File::default();
                (file.is_named, file.modified_ms) = (true, clock::wall_ms());
                change_name("creates", path, |disk| disk.create(path, Node::File(file)))?
            }
            (_, Opening::IfCached) if queue::one_in(EVICTED_ONE_IN) => return Err(Errno::AGAIN.into()),
            (found, _) => found?,
        };
        if how != Opening::ToRead {
            with(|disk| disk.file(inode).map(drop))?;
        }
        Ok(Box::new(Open { inode, is_direct: AtomicBool::new(false) }))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, Opening::ToRead)?;
        let mut bytes = vec![0; file.stat()?.length as usize];
        file.read(&mut bytes, 0).map(|_| bytes)
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        Ok(with(|disk| Ok(stat(disk, disk.find(path)?)))?)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        Ok(with(|disk| {
            let entry =
                |(name, inode): (&String, &usize)| Entry { name: name.clone(), is_folder: disk.names(*inode).is_ok() };
            Ok(disk.names(disk.find(path)?)?.iter().map(entry).collect())
        })?)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        change_name("creates", path, |disk| disk.create(path, Node::Directory(Directory::default())).map(drop))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if self.stat(path).is_ok_and(|found| found.kind == PathKind::Folder) {
            return Ok(());
        }
        path.parent().map_or(Ok(()), |above| self.create_dir_all(above))?;
        self.create_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        change_name("renames", from, |disk| disk.rename(from, to))?;
        let (process, is_directory) = (queue::running(), self.stat(to)?.kind == PathKind::Folder);
        let waiting = WAITING.with_borrow(|waiting| waiting.get(&process).copied());
        if let Some((_, changes, death)) = waiting.filter(|(renamed, ..)| is_directory || *renamed == Renamed::Anything)
        {
            WAITING.with_borrow_mut(|waiting| waiting.remove(&process));
            process.die_after(changes, death);
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.stat(path)?;
        change_name("removes", path, |disk| disk.remove(path, false))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        change_name("removes", path, |disk| disk.remove(path, true))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        for Entry { name, is_folder } in self.list(path)? {
            if is_folder { self.remove_dir_all(&path.join(name)) } else { self.remove_file(&path.join(name)) }?;
        }
        self.remove_dir(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        Ok(with(|disk| {
            let mount = &disk.mounts[disk.mount_number(path)?];
            Ok(Space { free_bytes: mount.free_bytes(), total_bytes: mount.total_bytes })
        })?)
    }

    fn boot_id(&self) -> io::Result<String> {
        Ok(format!("{}-boot-{}", host(), with(|disk| Ok(disk.boots))?))
    }
}

impl Open {
    /// Makes a change for which the file needs blocks up to `end`.
    fn grow(&self, verb: &str, bytes: &[u8], end: u64, work: impl FnOnce(&mut File)) -> Result<()> {
        change(verb, self.inode, bytes, |disk| {
            check_writable(disk, self.inode)?;
            let end = end.max(disk.file(self.inode)?.allocated_bytes);
            disk.allocate(self.inode, end)?;
            disk.file(self.inode).map(work)
        })
    }
}

impl Descriptor for Open {
    fn read(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        Ok(with(|disk| {
            if self.is_direct.load(Ordering::Relaxed) {
                return Ok(disk.file(self.inode)?.read_direct(buffer, position as usize));
            }
            if (position as usize) < disk.file(self.inode)?.cold_bytes {
                disk.file(self.inode)?.cold_bytes = 0;
                charge(disk, self.inode);
            }
            Ok(disk.file(self.inode)?.read(buffer, position as usize))
        })?)
    }

    fn read_onto(&self, bytes: &mut Vec<u8>, position: u64) -> Result<usize> {
        let (before, left) = (bytes.len(), with(|disk| Ok(stat(disk, self.inode)))?.length.saturating_sub(position));
        bytes.resize(bytes.capacity().min(before + left as usize), 0);
        self.read(&mut bytes[before..], position).map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
    }

    fn read_cached(&self, buffer: &mut [u8], position: u64) -> Result<usize> {
        with(|disk| match disk.file(self.inode)? {
            file if (position as usize) < file.cold_bytes || queue::one_in(EVICTED_ONE_IN) => Err(Errno::AGAIN),
            file => Ok(file.read(buffer, position as usize)),
        })
    }

    fn write(&self, slices: &[IoSlice<'_>], position: u64) -> Result<usize> {
        let mut bytes = Vec::with_capacity(slices.iter().map(|slice| slice.len()).sum());
        slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
        let is_direct = self.is_direct.load(Ordering::Relaxed);
        let is_aligned = |number: usize| number.is_multiple_of(PAGE_BYTES);
        let are_blocks = slices.iter().all(|slice| is_aligned(slice.len()) && is_aligned(slice.as_ptr().addr()));
        assert!(!is_direct || (are_blocks && is_aligned(position as usize)), "a direct write has whole blocks");
        // A disk that fills up takes the first bytes, and refuses the next write.
        let end_max =
            with(
                |disk| Ok(disk.file(self.inode)?.allocated_bytes + disk.mounts[disk.device(self.inode)].free_bytes()),
            )?;
        if let fitting @ 1.. = (end_max - end_max % PAGE_BYTES as u64).saturating_sub(position) {
            bytes.truncate(fitting.min(bytes.len() as u64) as usize);
        }
        self.grow("writes", &bytes, position + bytes.len() as u64, |file| {
            file.modified_ms = clock::wall_ms();
            file.write(position as usize, bytes.clone());
            if is_direct {
                file.cold_bytes = file.cold_bytes.max(position as usize + bytes.len());
            }
        })?;
        Ok(bytes.len())
    }

    fn sync(&self, extent: SyncExtent) -> io::Result<()> {
        Ok(change("syncs", self.inode, &[], |disk| {
            charge(disk, self.inode);
            let inodes = if extent == SyncExtent::FileSystem { disk.neighbours(self.inode) } else { vec![self.inode] };
            if !disk.mounts[disk.device(self.inode)].fails_syncs {
                inodes.into_iter().for_each(|inode| disk.sync(inode));
                return Ok(());
            }
            for inode in inodes {
                let _ = disk.file(inode).map(|file| file.write_back(Survival::Some));
            }
            Err(Errno::IO)
        })?)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        Ok(change("cuts", self.inode, &length.to_le_bytes(), |disk| {
            check_writable(disk, self.inode)?;
            let file = disk.file(self.inode)?;
            file.set_length(length as usize);
            file.modified_ms = clock::wall_ms();
            let kept_bytes = file.allocated_bytes.min(length);
            disk.allocate(self.inode, kept_bytes)
        })?)
    }

    fn allocate(&self, bytes: Range<u64>, keeps_length: bool) -> Result<()> {
        self.grow("allocates", &bytes.end.to_le_bytes(), bytes.end, |file| {
            if !keeps_length && file.length() < bytes.end as usize {
                file.set_length(bytes.end as usize);
            }
        })
    }

    fn stat(&self) -> io::Result<Stat> {
        Ok(with(|disk| Ok(stat(disk, self.inode)))?)
    }

    fn set_modified_ms(&self, modified_ms: i64) -> io::Result<()> {
        Ok(with(|disk| disk.file(self.inode).map(|file| file.modified_ms = modified_ms))?)
    }

    fn drop_pages(&self, _: Option<Range<u64>>) -> io::Result<()> {
        Ok(with(|disk| disk.file(self.inode).map(File::drop_pages))?)
    }

    fn stop_readahead(&self) {}

    fn set_direct(&self, is_direct: bool) -> io::Result<()> {
        self.is_direct.store(is_direct, Ordering::Relaxed);
        Ok(())
    }
}
