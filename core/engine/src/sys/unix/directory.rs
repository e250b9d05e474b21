//! Resolves paths on a host whose other users are not trusted.
//!
//! A path is resolved one name at a time, and only the links of this user and of root are followed. If
//! another user could replace a directory afterwards, it is *pinned*: it stays open, and its files are
//! reached through `/proc/self/fd`. Unlike `openat`, that also works for SQLite and for sockets, which
//! accept only paths. Without `/proc`, as on macOS, the path is checked but not pinned.

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use rustix::io::Errno;

use super::ownership::{can_be_replaced, foreign, is_planted, is_shared, is_trusted, refusal};

/// Linux has the same limit.
const MAX_LINKS: u32 = 40;
const DESCRIPTORS: &str = "/proc/self/fd";

/// A directory that was reached without following another user's link.
#[derive(Clone)]
pub struct Directory {
    path: PathBuf,
    metadata: Metadata,
    pin: Option<Arc<File>>,
    /// The path and owner of this directory or an ancestor, if another user has created it in a place
    /// such as `/tmp`.
    planted: Option<(PathBuf, u32)>,
}

/// The state of one resolution.
struct Walk {
    create_missing: bool,
    links: u32,
}

enum Entry {
    Directory(Box<Directory>),
    Link(PathBuf),
}

impl Directory {
    /// Returns the directory and the name of the file that `path` leads to, which need not exist. With
    /// `create_missing`, directories are created with mode 0700.
    ///
    /// # Errors
    /// `PermissionDenied` for another user's link, and the errors of the file system.
    pub fn of_file(path: &Path, create_missing: bool) -> io::Result<(Self, OsString)> {
        let mut walk = Walk { create_missing, links: 0 };
        let mut directory = Self::root()?;
        let mut path = std::path::absolute(path)?;
        loop {
            let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::ISDIR)?;
            directory = directory.descend(parent, &mut walk)?;
            // `/dev/stdout` leads to a link in `/proc` that only the kernel can follow.
            if !directory.join(name).is_symlink() || directory.path.starts_with("/proc") {
                return Ok((directory, name.to_owned()));
            }
            match directory.entry(name, &mut walk)? {
                Entry::Link(target) => path = target,
                Entry::Directory(_) => return Err(Errno::ISDIR.into()),
            }
        }
    }

    /// Opens the file at `path`, unless another user has planted it or a link to it.
    ///
    /// # Errors
    /// As for [`of_file`](Self::of_file) and [`check_file`](Self::check_file).
    pub fn open_file(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
        let (directory, name) = Self::of_file(path, false)?;
        directory.check_not_planted()?;
        if !is_shared(&directory.metadata) {
            return options.open(directory.join(name));
        }
        // Opening a pipe would otherwise block.
        options.custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
        let file = options.open(directory.join(&name))?;
        let metadata = file.metadata()?;
        directory.check_file(&name, &metadata)?;
        if is_planted(&directory.metadata, &metadata) {
            return Err(foreign(path, metadata.uid()));
        }
        Ok(file)
    }

    /// Returns an existing subdirectory.
    ///
    /// # Errors
    /// As for [`of_file`](Self::of_file).
    pub fn subdirectory(&self, name: &OsStr) -> io::Result<Self> {
        self.clone().descend(name.as_ref(), &mut Walk { create_missing: false, links: 0 })
    }

    /// Returns the absolute path, which had no links when it was resolved.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path with which to access the file `name`. It is valid while `self` exists.
    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        match &self.pin {
            Some(pin) => Path::new(DESCRIPTORS).join(pin.as_raw_fd().to_string()).join(name),
            None => self.path.join(name),
        }
    }

    /// Returns whether [`join`](Self::join) leads through a descriptor.
    pub fn is_pinned(&self) -> bool {
        self.pin.is_some()
    }

    /// Returns the owner's user id.
    pub fn owner(&self) -> u32 {
        self.metadata.uid()
    }

    /// Fails if another user has created this directory or an ancestor in a place such as `/tmp`.
    pub fn check_not_planted(&self) -> io::Result<()> {
        self.planted.as_ref().map_or(Ok(()), |(path, owner)| Err(foreign(path, *owner)))
    }

    /// Fails if the file `name` is not a regular file, or if it may be another user's hard link.
    pub fn check_file(&self, name: &OsStr, file: &Metadata) -> io::Result<()> {
        if !file.is_file() {
            return Err(refusal(&self.path.join(name), "is not a regular file"));
        }
        self.check_link_count(name, file)
    }

    fn check_link_count(&self, name: &OsStr, file: &Metadata) -> io::Result<()> {
        if file.nlink() > 1 && is_shared(&self.metadata) {
            let problem = "is a hard link, in a directory that other users can write to";
            return Err(refusal(&self.path.join(name), problem));
        }
        Ok(())
    }

    fn root() -> io::Result<Self> {
        Ok(Self { path: "/".into(), metadata: fs::metadata("/")?, pin: None, planted: None })
    }

    fn descend(self, path: &Path, walk: &mut Walk) -> io::Result<Self> {
        path.components().try_fold(self, |directory, component| match component {
            Component::RootDir => Self::root(),
            Component::CurDir | Component::Prefix(_) => Ok(directory),
            Component::ParentDir => {
                Self::root()?.descend(directory.path.parent().unwrap_or(&directory.path), walk)
            }
            Component::Normal(name) => match directory.entry(name, walk)? {
                Entry::Directory(child) => Ok(*child),
                Entry::Link(target) => directory.descend(&target, walk),
            },
        })
    }

    fn entry(&self, name: &OsStr, walk: &mut Walk) -> io::Result<Entry> {
        let mut metadata = match fs::symlink_metadata(self.join(name)) {
            Err(cause) if cause.kind() == ErrorKind::NotFound && walk.create_missing => {
                self.create_subdirectory(name)?
            }
            found => found?,
        };
        let is_exposed = self.is_pinned() || can_be_replaced(&self.metadata, &metadata);
        let pin = if is_exposed { pin(&self.join(name))? } else { None };
        if let Some(pin) = &pin {
            metadata = pin.metadata()?;
        }
        if metadata.is_symlink() {
            walk.links += 1;
            if walk.links > MAX_LINKS {
                return Err(Errno::LOOP.into());
            }
            return self.read_link(name, &metadata, pin).map(Entry::Link);
        }
        if !metadata.is_dir() {
            return Err(Errno::NOTDIR.into());
        }
        let path = self.path.join(name);
        let planted = is_planted(&self.metadata, &metadata).then(|| (path.clone(), metadata.uid()));
        let planted = self.planted.clone().or(planted);
        Ok(Entry::Directory(Box::new(Self { path, metadata, pin: pin.map(Arc::new), planted })))
    }

    fn create_subdirectory(&self, name: &OsStr) -> io::Result<Metadata> {
        self.check_not_planted()?;
        match DirBuilder::new().mode(0o700).create(self.join(name)) {
            Err(cause) if cause.kind() != ErrorKind::AlreadyExists => Err(cause),
            _ => fs::symlink_metadata(self.join(name)),
        }
    }

    fn read_link(&self, name: &OsStr, link: &Metadata, pin: Option<File>) -> io::Result<PathBuf> {
        if !is_trusted(link.uid()) {
            let problem =
                format!("is a link of another user (uid {}): use a path without it", link.uid());
            return Err(refusal(&self.path.join(name), &problem));
        }
        self.check_link_count(name, link)?;
        let Some(pin) = pin else { return fs::read_link(self.join(name)) };
        let target = rustix::fs::readlinkat(pin, "", Vec::new())?;
        Ok(OsString::from_vec(target.into_bytes()).into())
    }
}

/// Opens a directory or the link itself, if the system can reach files through the descriptor.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
fn pin(path: &Path) -> io::Result<Option<File>> {
    #[cfg(target_os = "linux")]
    if Path::new(DESCRIPTORS).is_dir() {
        use rustix::fs::{Mode, OFlags};
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        return Ok(Some(rustix::fs::open(path, flags, Mode::empty())?.into()));
    }
    Ok(None)
}
