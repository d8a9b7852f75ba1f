//! Defines `clock_gettime` and `getrandom`, which the linker prefers to those of the C library. The standard library, tokio
//! and the broker then follow the simulated time and the plan's seed.

#![expect(unsafe_code, reason = "these functions have the C library's names and signatures")]

use fairlead_journal::backend::simulated::Random;
use libc::{c_int, c_uint, c_void, clockid_t, timespec};
use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Instant;

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;
/// The wall clock at the start of a plan, in nanoseconds since 1970.
const EPOCH: u64 = 1_800_000_000 * SECOND;
/// The nanoseconds that each reading takes, so that a loop that waits for the clock ends.
const READING: u64 = 50;
/// The real seconds after which a plan counts as hanging.
const WATCHDOG: c_uint = 300;

static IS_SIMULATED: AtomicBool = AtomicBool::new(false);
/// Nanoseconds since the start of the plan.
static NOW: AtomicU64 = AtomicU64::new(0);
static CLOCK_ERROR: AtomicU64 = AtomicU64::new(0);
static NEXT_SEED: AtomicU64 = AtomicU64::new(0);

/// Switches this process to simulated time and randomness for good.
pub fn simulate(seed: u64) {
    NEXT_SEED.store(seed, Relaxed);
    IS_SIMULATED.store(true, Relaxed);
    // SAFETY: this only sets a timer. Its signal ends the process.
    unsafe { libc::alarm(WATCHDOG) };
}

/// The true time, in milliseconds since the start of the plan.
pub fn now() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    if IS_SIMULATED.load(Relaxed) {
        NOW.load(Relaxed) / MILLISECOND
    } else {
        START.elapsed().as_millis() as u64
    }
}

pub fn advance_to(milliseconds: u64) {
    NOW.fetch_max(milliseconds * MILLISECOND, Relaxed);
}

/// Takes back the time that `work` uses by reading the clock. Only what ends with it may read the clock.
pub fn without_time(work: impl FnOnce()) {
    let before = NOW.load(Relaxed);
    work();
    NOW.store(before, Relaxed);
}

/// Sets how far the wall clock is ahead of the true time.
pub fn set_clock_error(milliseconds: u64) {
    CLOCK_ERROR.store(milliseconds * MILLISECOND, Relaxed);
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    if !IS_SIMULATED.load(Relaxed) {
        // SAFETY: the system call has the contract of this function.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as c_int;
    }
    let offset = if clock == libc::CLOCK_REALTIME { EPOCH + CLOCK_ERROR.load(Relaxed) } else { 0 };
    let nanoseconds = offset + NOW.fetch_add(READING, Relaxed);
    let (tv_sec, tv_nsec) = ((nanoseconds / SECOND).cast_signed(), (nanoseconds % SECOND).cast_signed());
    // SAFETY: the caller passes room for the result.
    unsafe { time.write(timespec { tv_sec, tv_nsec }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    if !IS_SIMULATED.load(Relaxed) {
        // SAFETY: the system call has the contract of this function.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) } as isize;
    }
    let mut random = Random::new(NEXT_SEED.fetch_add(1, Relaxed));
    for at in 0..length {
        // SAFETY: the caller passes room for `length` bytes.
        unsafe { buffer.cast::<u8>().add(at).write(random.below(256) as u8) };
    }
    length.cast_signed()
}
