//! Lets a thread run as soon as it wakes, even on a busy core.
//!
//! The journal's writer needs a core for some microseconds between a write and its sync, and again for the
//! next write. While it waits behind connections, the disk is idle. Since Linux 6.12, a thread that asks for
//! a shorter time slice is scheduled first. That needs no privilege, and does not increase its CPU share.
//! Older kernels ignore the request.

use std::io;

/// The shortest slice that Linux gives.
#[cfg(target_os = "linux")]
const NANOSECONDS: u64 = 100_000;

/// Asks for short time slices for this thread. Its policy and its nice value stay.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "no safe call asks for this; measured in docs/decisions/0005-journal.md")]
pub fn shorten() -> io::Result<()> {
    let wanted = libc::sched_attr { sched_runtime: NANOSECONDS, ..attributes()? };
    if wanted.sched_policy != libc::SCHED_OTHER as u32 {
        return Ok(());
    }
    // SAFETY: the call only reads `wanted`, whose size the kernel has put into it.
    let result = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const wanted, 0) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "no safe call asks for this")]
fn attributes() -> io::Result<libc::sched_attr> {
    // SAFETY: the struct has only integers, and the call writes no more than the size that it is given.
    unsafe {
        let mut found: libc::sched_attr = std::mem::zeroed();
        let result = libc::syscall(libc::SYS_sched_getattr, 0, &raw mut found, size_of_val(&found), 0);
        if result == 0 { Ok(found) } else { Err(io::Error::last_os_error()) }
    }
}

#[cfg(not(target_os = "linux"))]
pub fn shorten() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_the_slice_of_this_thread_changes() {
        let before = attributes().unwrap();
        let thread = std::thread::spawn(|| {
            rustix::process::setpriority_process(None, 19).unwrap();
            shorten().and_then(|()| attributes())
        });
        let after = thread.join().unwrap().unwrap();
        // Kernels before 6.12 tell no slice.
        assert_eq!((after.sched_runtime, after.sched_nice), (before.sched_runtime.min(NANOSECONDS), 19));
        assert_eq!(attributes().unwrap().sched_runtime, before.sched_runtime);
    }
}
