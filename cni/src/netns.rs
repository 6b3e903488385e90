//! Network namespaces: creates, opens and enters them.
//!
//! Each thread has its own network namespace. So a namespace is always entered on a new thread,
//! which ends afterwards, and no thread of a runtime ever changes its namespace. A socket stays in
//! the namespace of the thread that opened it, wherever it is used later.
//!
//! Must not: change the namespace of the calling thread.

use std::{
    fs::{self, File},
    future::Future,
    io,
    os::fd::{AsFd, BorrowedFd},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
};
use tokio::{runtime, sync::oneshot};

/// An open network namespace. It exists at least as long as this handle.
#[derive(Clone, Debug)]
pub struct Netns {
    path: PathBuf,
    file: Arc<File>,
}

impl Netns {
    /// Opens the namespace of a file such as `/run/netns/NAME` or `/proc/PID/ns/net`.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn open(path: impl Into<PathBuf>) -> io::Result<Netns> {
        let path = path.into();
        let file = Arc::new(File::open(&path)?);
        Ok(Netns { path, file })
    }

    /// Opens the calling thread's own namespace.
    ///
    /// # Errors
    /// `/proc` is not mounted.
    pub fn current() -> io::Result<Netns> {
        Netns::open("/proc/thread-self/ns/net")
    }

    /// Returns whether both are the same namespace.
    #[must_use]
    pub fn is(&self, other: &Netns) -> bool {
        let id = |netns: &Netns| {
            let file = netns.file.metadata().ok()?;
            Some((file.dev(), file.ino()))
        };
        id(self).is_some_and(|own| id(other) == Some(own))
    }

    /// Creates a namespace and binds it to a new file, like `ip netns add`.
    ///
    /// # Errors
    /// The caller is not root, or the file already exists.
    pub fn create(path: impl Into<PathBuf>) -> io::Result<Netns> {
        let path = path.into();
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        File::create_new(&path)?;
        let bound = on_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET)?;
            mount(
                Some("/proc/thread-self/ns/net"),
                &path,
                None::<&str>,
                MsFlags::MS_BIND,
                None::<&str>,
            )
        })
        .and_then(|result| result.map_err(io::Error::from));
        if let Err(error) = bound {
            // Ignored: the first error is the one to report.
            let _ = fs::remove_file(&path);
            return Err(error);
        }
        Netns::open(path)
    }

    /// Removes the file of [`Netns::create`]. The namespace ends with its last process, socket or
    /// handle.
    ///
    /// # Errors
    /// The file exists and cannot be removed.
    pub fn remove(path: &Path) -> io::Result<()> {
        match umount2(path, MntFlags::MNT_DETACH) {
            // No mount point, or no file: there is nothing to unmount.
            Ok(()) | Err(nix::Error::EINVAL | nix::Error::ENOENT) => {}
            Err(error) => return Err(error.into()),
        }
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the file that the namespace was opened from.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Runs blocking code in the namespace, on a new thread.
    ///
    /// # Errors
    /// The namespace cannot be entered, or the code panicked.
    pub fn run<T: Send>(&self, inside: impl FnOnce() -> T + Send) -> io::Result<T> {
        on_thread(|| {
            setns(&self.file, CloneFlags::CLONE_NEWNET)?;
            Ok(inside())
        })?
    }

    /// Runs asynchronous code in the namespace, on a new thread with its own runtime. If the
    /// returned future is dropped, the code is dropped at its next await.
    ///
    /// # Errors
    /// The namespace cannot be entered, or the code panicked.
    pub async fn run_async<T, F>(
        &self,
        inside: impl FnOnce() -> F + Send + 'static,
    ) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = T>,
    {
        let file = Arc::clone(&self.file);
        let (mut report, result) = oneshot::channel();
        let span = tracing::Span::current();
        thread::Builder::new()
            .name("netns".to_owned())
            .spawn(move || {
                let _in_span = span.enter();
                let runtime = setns(&file, CloneFlags::CLONE_NEWNET)
                    .map_err(io::Error::from)
                    .and_then(|()| runtime::Builder::new_current_thread().enable_all().build());
                match runtime {
                    Ok(runtime) => runtime.block_on(async {
                        tokio::select! {
                            // The caller has dropped the future.
                            () = report.closed() => {}
                            value = async { inside().await } => { let _ = report.send(Ok(value)); }
                        }
                    }),
                    Err(error) => {
                        let _ = report.send(Err(error));
                    }
                }
            })?;
        result.await.map_err(|_| panicked())?
    }
}

impl AsFd for Netns {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

fn on_thread<T: Send>(work: impl FnOnce() -> T + Send) -> io::Result<T> {
    thread::scope(|scope| {
        thread::Builder::new()
            .name("netns".to_owned())
            .spawn_scoped(scope, work)?
            .join()
            .map_err(|_| panicked())
    })
}

fn panicked() -> io::Error {
    io::Error::other("the code run inside a network namespace panicked")
}
