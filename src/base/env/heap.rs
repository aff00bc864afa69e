//! Tunes the allocator and returns freed memory to the operating system.
//!
//! glibc retains freed memory unless it lies at the top of a heap, so without trimming a broker
//! would stay at its peak size forever. Memory budgets do not belong here.
#![cfg_attr(
    all(target_os = "linux", target_env = "gnu"),
    expect(unsafe_code, reason = "the allocator is tuned through libc")
)]

use std::time::Duration;

use super::{Env, Files, platform};

/// With a memory ceiling up to this size, the broker trades some speed for lower memory use.
pub const LOW_CEILING_BYTES: u64 = 1 << 30;
/// A process up to this resident size is not worth trimming.
const TRIM_THRESHOLD_KIB: u64 = 32 << 10;
const TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// The interval doubles up to this maximum while trimming releases little memory.
const TRIM_INTERVAL_MAX: Duration = Duration::from_secs(80);

#[cfg(all(target_os = "linux", target_env = "gnu"))]
const M_ARENA_MAX: std::ffi::c_int = -8;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
unsafe extern "C" {
    /// Safe to call from any thread at any time. Concurrent allocations block, for a few
    /// milliseconds per hundred megabytes.
    safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    /// Safe because it takes the allocator's lock and rejects unknown parameters.
    safe fn mallopt(parameter: std::ffi::c_int, value: std::ffi::c_int) -> std::ffi::c_int;
}

/// Limits the number of arenas under `ulimit -v`. glibc reserves 64 MiB of address space for each
/// thread's arena, so a few threads could exhaust the limit. Call this before spawning threads.
pub fn tune_for_address_space_limit() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if let Some(limit) = rustix::process::getrlimit(rustix::process::Resource::As).current {
        const BYTES_PER_HEAP: u64 = 512 << 20;
        mallopt(M_ARENA_MAX, (limit / BYTES_PER_HEAP).clamp(1, 64) as std::ffi::c_int);
    }
}

/// Under a low memory ceiling, makes threads share a few arenas and releases large blocks
/// immediately. By default each thread's arena retains up to 64 MiB of freed memory. Call this
/// before the runtimes start.
pub fn tune_for_ceiling(ceiling_bytes: u64) {
    if ceiling_bytes <= LOW_CEILING_BYTES {
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        {
            const M_TRIM_THRESHOLD: std::ffi::c_int = -1;
            const M_MMAP_THRESHOLD: std::ffi::c_int = -3;
            mallopt(M_ARENA_MAX, ceiling_bytes.div_ceil(256 << 20) as std::ffi::c_int);
            mallopt(M_MMAP_THRESHOLD, (ceiling_bytes / 128) as std::ffi::c_int);
            mallopt(M_TRIM_THRESHOLD, (ceiling_bytes / 64) as std::ffi::c_int);
        }
    }
}

/// Returns freed memory to the operating system now.
pub(super) fn trim() {
    malloc_trim(0);
}

/// Other allocators release freed memory on their own.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn malloc_trim(_pad: usize) -> std::ffi::c_int {
    0
}

/// Whether an allocation of `bytes` would succeed now. Use this before a large infallible
/// allocation, whose failure would abort the process.
pub fn can_allocate(bytes: usize) -> bool {
    let mut probe = Vec::<u8>::new();
    let result = probe.try_reserve_exact(bytes);
    // Keep the compiler from optimizing the unused allocation away.
    std::hint::black_box(&probe);
    result.is_ok()
}

/// Trims the heap periodically. Never returns.
pub async fn trim_periodically(env: &Env) {
    let mut interval = TRIM_INTERVAL;
    loop {
        env.clock.sleep(interval).await;
        let before_kib = resident_kib(&env.files);
        let mut after_kib = before_kib;
        if before_kib > TRIM_THRESHOLD_KIB {
            let _ = env.tasks.spawn_blocking(trim).await;
            after_kib = resident_kib(&env.files);
        }
        interval = next_trim_interval(interval, before_kib, after_kib);
    }
}

fn next_trim_interval(interval: Duration, before_kib: u64, after_kib: u64) -> Duration {
    let is_in_use = before_kib > TRIM_THRESHOLD_KIB && after_kib > before_kib - before_kib / 16;
    if is_in_use { (2 * interval).min(TRIM_INTERVAL_MAX) } else { TRIM_INTERVAL }
}

fn resident_kib(files: &Files) -> u64 {
    status_kib(files, "VmRSS:")
}

/// The resident anonymous memory, which unlike file pages the kernel cannot reclaim.
pub(super) fn anonymous_bytes(files: &Files) -> u64 {
    status_kib(files, "RssAnon:") << 10
}

/// Reads a field of `/proc/self/status`; 0 if it is unavailable.
fn status_kib(files: &Files, field: &str) -> u64 {
    let status = platform::read_kernel_file(files, "/proc/self/status");
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    line.and_then(|line| line.trim().strip_suffix(" kB")?.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trimming_backs_off_only_while_it_releases_nothing() {
        let seconds = |interval, before_mib: u64, after_mib: u64| {
            next_trim_interval(Duration::from_secs(interval), before_mib << 10, after_mib << 10)
                .as_secs()
        };
        assert_eq!(seconds(5, 12, 12), 5, "small");
        assert_eq!(seconds(5, 300, 299), 10);
        assert_eq!(seconds(80, 300, 300), 80);
        assert_eq!(seconds(80, 300, 200), 5);
    }

    #[test]
    fn resident_size_is_read_from_procfs() {
        assert_eq!(resident_kib(&Files::Real) > 1024, !platform::IS_PORTABLE);
        assert_eq!(malloc_trim(0) & !1, 0);
    }

    #[cfg(target_os = "linux")]
    #[test]
    #[ignore = "run in another process by the test below"]
    fn child_allocates_under_rlimit() {
        use rustix::process::{Resource, Rlimit, setrlimit};
        const THREADS: usize = 16;
        if std::env::var_os("OTTLA_TEST_LIMITED").is_none() {
            return;
        }
        setrlimit(Resource::As, Rlimit { current: Some(900 << 20), maximum: None }).unwrap();
        tune_for_address_space_limit();
        let barrier = std::sync::Barrier::new(THREADS);
        std::thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| (can_allocate(100), barrier.wait()));
            }
        });
        assert!(can_allocate(300 << 20));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn threads_do_not_use_up_a_limited_address_space() {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        child
            .args(["--ignored", "heap::tests::child_allocates_under_rlimit"])
            .env("OTTLA_TEST_LIMITED", "1");
        let stdout = String::from_utf8(child.output().unwrap().stdout).unwrap();
        assert!(stdout.contains("1 passed"), "{stdout}");
    }

    #[test]
    fn can_allocate_accepts_small_sizes_and_rejects_impossible_ones() {
        assert!(can_allocate(1 << 20) && !can_allocate(1 << 60));
    }
}
