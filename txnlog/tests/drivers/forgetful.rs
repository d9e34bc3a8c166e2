//! A file system (FUSE, as virtiofs is) that keeps only synced data, and to which a write with `RWF_DSYNC` is one like
//! any other.

use super::*;
use fuser::{
    BackgroundSession, Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo,
    LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyOpen, ReplyWrite, Request, SecurityContext, SetAttr, WriteFlags,
};
use ringkeeper_protocol::ids::Standing;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::sync::{Mutex, MutexGuard};
use std::time::SystemTime;

/// The kernel caches nothing, since files may have changed.
const TTL: Duration = Duration::ZERO;

/// As virtiofs answers: writes go straight to the file system's process. For other files Linux itself sends a sync
/// after a write with `RWF_DSYNC`.
const DIRECT: FopenFlags = FopenFlags::FOPEN_DIRECT_IO;

#[derive(Default)]
struct File {
    now: Vec<u8>,
    synced: Vec<u8>,
}

/// One directory. A file's number is its place in `files`, from the number after the directory's.
#[derive(Default)]
struct Files {
    files: Vec<File>,
    names: BTreeMap<OsString, INodeNo>,
    syncs: usize,
}

impl Files {
    fn file(&mut self, number: INodeNo) -> Option<&mut File> {
        self.files.get_mut(usize::try_from(number.0).ok()?.checked_sub(2)?)
    }

    fn attr(&mut self, ino: INodeNo) -> Option<FileAttr> {
        let is_dir = ino == INodeNo::ROOT;
        let size = if is_dir { 0 } else { self.file(ino)?.now.len() as u64 };
        let nlink = if is_dir { 2 } else { self.names.values().filter(|number| **number == ino).count() as u32 };
        let (kind, perm) = if is_dir { (FileType::Directory, 0o700) } else { (FileType::RegularFile, 0o600) };
        let time = SystemTime::UNIX_EPOCH;
        Some(FileAttr {
            ino,
            size,
            blocks: size.div_ceil(512),
            atime: time,
            mtime: time,
            ctime: time,
            crtime: time,
            kind,
            perm,
            nlink,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        })
    }
}

#[derive(Clone, Default)]
struct Forgetful(Arc<Mutex<Files>>);

impl Forgetful {
    fn lock(&self) -> MutexGuard<'_, Files> {
        self.0.lock().unwrap()
    }
}

impl Filesystem for Forgetful {
    fn lookup(&self, _: &Request, _: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let mut files = self.lock();
        match files.names.get(name).copied().and_then(|number| files.attr(number)) {
            Some(attr) => reply.entry(&TTL, &attr, Generation(0)),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.lock().attr(ino) {
            Some(attr) => reply.attr(&TTL, &attr),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn setattr(
        &self,
        request: &Request,
        ino: INodeNo,
        changes: SetAttr,
        handle: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        if let (Some(size), Some(file)) = (changes.size, self.lock().file(ino)) {
            file.now.resize(size as usize, 0);
        }
        self.getattr(request, ino, handle, reply);
    }

    fn create(
        &self,
        _: &Request,
        _: INodeNo,
        name: &OsStr,
        _: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let mut files = self.lock();
        files.files.push(File::default());
        let number = INodeNo(files.files.len() as u64 + 1);
        files.names.insert(name.into(), number);
        let attr = files.attr(number).unwrap();
        reply.created(&TTL, &attr, Generation(0), FileHandle(0), DIRECT);
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.opened(FileHandle(0), DIRECT);
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.lock().file(ino) {
            Some(file) => {
                let from = file.now.len().min(offset as usize);
                let to = file.now.len().min(from + size as usize);
                reply.data(&file.now[from..to]);
            }
            None => reply.error(Errno::ENOENT),
        }
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.lock().file(ino) {
            Some(file) => {
                let (from, to) = (offset as usize, offset as usize + data.len());
                file.now.resize(file.now.len().max(to), 0);
                file.now[from..to].copy_from_slice(data);
                reply.written(data.len() as u32);
            }
            None => reply.error(Errno::ENOENT),
        }
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let mut files = self.lock();
        files.syncs += 1;
        if let Some(file) = files.file(ino) {
            file.synced.clone_from(&file.now);
        }
        reply.ok();
    }

    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        reply.ok();
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn readdir(&self, _: &Request, _: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        for (at, (name, number)) in self.lock().names.iter().enumerate().skip(offset as usize) {
            if reply.add(*number, at as u64 + 1, FileType::RegularFile, name) {
                break;
            }
        }
        reply.ok();
    }

    fn rename(
        &self,
        _: &Request,
        _: INodeNo,
        name: &OsStr,
        _: INodeNo,
        to: &OsStr,
        _: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let mut files = self.lock();
        match files.names.remove(name) {
            Some(number) => {
                files.names.insert(to.into(), number);
                reply.ok();
            }
            None => reply.error(Errno::ENOENT),
        }
    }

    fn unlink(&self, _: &Request, _: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        match self.lock().names.remove(name) {
            Some(_) => reply.ok(),
            None => reply.error(Errno::ENOENT),
        }
    }
}

fn mounted(at: &Path, files: &Forgetful) -> Option<BackgroundSession> {
    match fuser::spawn_mount(files.clone(), at, &Config::default()) {
        Ok(session) => Some(session),
        Err(error) => {
            crate::skip::skipped("power failures on a FUSE file system", &error.to_string());
            None
        }
    }
}

/// The power fails after each of these acknowledgements: everything that was acknowledged is on the disk.
#[test]
fn a_synchronous_write_is_synced_on_every_file_system() {
    for kind in [DriverKind::Auto, DriverKind::UringDsync, DriverKind::UringFdatasync, DriverKind::Thread] {
        if !crate::can_run("power failures", Runtime::Epoll, kind) {
            continue;
        }
        let (tmp, files) = (tempfile::tempdir().unwrap(), Forgetful::default());
        let Some(session) = mounted(tmp.path(), &files) else { return };
        let (dir, disk_of) = (tmp.path().to_path_buf(), files.clone());
        on_executor(Runtime::Epoll, move || async move {
            let (recovery, disk, ..) = recover(&dir, config());
            let mut log = Log::repair_and_start(recovery, &disk, kind, now()).await.unwrap();
            drop(disk);
            let epochs = Epochs {
                accepted: EPOCH,
                current: EPOCH,
                ensemble: 9,
                standing: Standing::Member,
                ..Epochs::default()
            };
            log.save_epochs(epochs);
            wait(&mut log, |event| *event == LogEvent::EpochsSaved(epochs)).await;
            for last in (10..=100).step_by(10) {
                log.append(frames(last - 9, last));
                durable(&mut log, last).await;
                let kept = tempfile::tempdir().unwrap();
                let names = disk_of.lock().names.clone();
                for (name, number) in names {
                    std::fs::write(kept.path().join(name), &disk_of.lock().file(number).unwrap().synced).unwrap();
                }
                let (_, _, record, _) = recover(kept.path(), config());
                assert_eq!(record.frames.len(), last as usize, "{kind:?}");
            }
            log.close(now).await.unwrap();
        });
        assert!(files.lock().syncs > 10);
        drop(session);
    }
}
