//! Job objects, which contain a process and all of its descendants.

use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::process::{Child, Command};
use std::ptr::{from_mut, from_ref, null, null_mut};

use windows_sys::Win32::Foundation::{HANDLE, INVALID_HANDLE_VALUE};
use windows_sys::Win32::System::Diagnostics::ToolHelp::{
    CreateToolhelp32Snapshot, TH32CS_SNAPTHREAD, THREADENTRY32, Thread32First, Thread32Next,
};
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE,
    JOBOBJECT_BASIC_ACCOUNTING_INFORMATION, JOBOBJECT_EXTENDED_LIMIT_INFORMATION,
    JobObjectBasicAccountingInformation, JobObjectExtendedLimitInformation,
    QueryInformationJobObject, SetInformationJobObject, TerminateJobObject,
};
use windows_sys::Win32::System::Threading::{
    CREATE_SUSPENDED, OpenThread, ResumeThread, THREAD_SUSPEND_RESUME,
};

/// A tree of processes. Windows terminates them when this is dropped, or when this process ends.
#[derive(Debug)]
pub struct ProcessTree(OwnedHandle);

impl ProcessTree {
    /// Starts `command` as the root of a new tree. It runs only once it is in the job, so that no
    /// child can escape.
    ///
    /// # Errors
    /// The errors of [`Command::spawn`], and those of creating the job.
    pub fn spawn(command: &mut Command) -> io::Result<(Self, Child)> {
        // SAFETY: both arguments are optional.
        let tree = Self(owned(unsafe { CreateJobObjectW(null(), null()) })?);
        tree.set_limits(JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE)?;
        let mut child = command.creation_flags(CREATE_SUSPENDED).spawn()?;
        // SAFETY: both handles are open.
        let assigned = unsafe { AssignProcessToJobObject(tree.handle(), child.as_raw_handle()) };
        if let Err(error) = check(assigned).and_then(|()| resume(child.id())) {
            let _ = child.kill();
            return Err(error);
        }
        Ok((tree, child))
    }

    /// Terminates all processes, which then have the exit code `code`.
    pub fn terminate(&self, code: u32) {
        // SAFETY: the handle is open. The call fails only without the right that its creator has.
        unsafe { TerminateJobObject(self.handle(), code) };
    }

    /// Returns whether all processes have exited.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let mut info = JOBOBJECT_BASIC_ACCOUNTING_INFORMATION::default();
        let class = JobObjectBasicAccountingInformation;
        let size = size_of_val(&info) as u32;
        // SAFETY: the buffer has the type and size that the class requires.
        let status = unsafe {
            QueryInformationJobObject(
                self.handle(),
                class,
                from_mut(&mut info).cast(),
                size,
                null_mut(),
            )
        };
        status != 0 && info.ActiveProcesses == 0
    }

    /// Lets the remaining processes outlive this one.
    pub fn detach(self) {
        // After a failure they are terminated, which is safe.
        let _ = self.set_limits(0);
    }

    fn set_limits(&self, flags: u32) -> io::Result<()> {
        let mut info = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
        info.BasicLimitInformation.LimitFlags = flags;
        let class = JobObjectExtendedLimitInformation;
        let size = size_of_val(&info) as u32;
        // SAFETY: the buffer has the type and size that the class requires.
        check(unsafe {
            SetInformationJobObject(self.handle(), class, from_ref(&info).cast(), size)
        })
    }

    fn handle(&self) -> HANDLE {
        self.0.as_raw_handle()
    }
}

/// Resumes a new process's threads. The standard library does not expose the main thread's handle.
fn resume(pid: u32) -> io::Result<()> {
    // SAFETY: the call has no preconditions.
    let snapshot = owned(unsafe { CreateToolhelp32Snapshot(TH32CS_SNAPTHREAD, 0) })?;
    let mut entry =
        THREADENTRY32 { dwSize: size_of::<THREADENTRY32>() as u32, ..Default::default() };
    // SAFETY: the handles are open, and `dwSize` is the entry's size.
    unsafe {
        check(Thread32First(snapshot.as_raw_handle(), &mut entry))?;
        loop {
            if entry.th32OwnerProcessID == pid {
                let thread = owned(OpenThread(THREAD_SUSPEND_RESUME, 0, entry.th32ThreadID))?;
                check((ResumeThread(thread.as_raw_handle()) != u32::MAX).into())?;
            }
            if Thread32Next(snapshot.as_raw_handle(), &mut entry) == 0 {
                return Ok(());
            }
        }
    }
}

/// Takes the result of a call that returns a new handle.
fn owned(handle: HANDLE) -> io::Result<OwnedHandle> {
    check((!handle.is_null() && handle != INVALID_HANDLE_VALUE).into())?;
    // SAFETY: the handle is valid, and has no other owner.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

fn check(status: i32) -> io::Result<()> {
    if status == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
