//! Memory that was freed goes back to the system. glibc keeps what is freed below the end of its heaps,
//! so that a broker which was busy once would stay as large for ever.
//! May not live here: how much anybody may take.

use std::time::Duration;

use super::{Env, Files};

/// Up to this ceiling, memory is saved at some cost in speed.
pub const LOW_CEILING_BYTES: u64 = 1 << 30;
/// A process of this size has nothing worth giving back.
const TRIM_THRESHOLD_KIB: u64 = 32 << 10;
const TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// While what there is stays in use, it is looked at less and less.
const TRIM_INTERVAL_MAX: Duration = Duration::from_secs(80);

#[cfg(target_env = "gnu")]
const M_ARENA_MAX: std::ffi::c_int = -8;

#[cfg(target_env = "gnu")]
unsafe extern "C" {
    /// Any thread may call it at any time; who allocates meanwhile waits, some milliseconds for a
    /// hundred megabytes.
    safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    /// Takes the allocator's own lock, and refuses what it does not know.
    safe fn mallopt(parameter: std::ffi::c_int, value: std::ffi::c_int) -> std::ffi::c_int;
}

/// glibc reserves 64 MiB of addresses for the heap of each thread, so that under `ulimit -v` a few
/// threads leave none for anything else. To be called before a thread is started.
pub fn tune_for_address_space_limit() {
    #[cfg(target_env = "gnu")]
    if let Some(limit) = rustix::process::getrlimit(rustix::process::Resource::As).current {
        const BYTES_PER_HEAP: u64 = 512 << 20;
        mallopt(M_ARENA_MAX, (limit / BYTES_PER_HEAP).clamp(1, 64) as std::ffi::c_int);
    }
}

/// Each thread's heap keeps up to 64 MiB that were freed, which a low memory ceiling cannot spare.
/// Below one, threads share few heaps and large blocks go back at once. To be called before the
/// runtimes start.
pub fn tune_for_ceiling(ceiling_bytes: u64) {
    if ceiling_bytes <= LOW_CEILING_BYTES {
        #[cfg(target_env = "gnu")]
        {
            const M_TRIM_THRESHOLD: std::ffi::c_int = -1;
            const M_MMAP_THRESHOLD: std::ffi::c_int = -3;
            mallopt(M_ARENA_MAX, ceiling_bytes.div_ceil(256 << 20) as std::ffi::c_int);
            mallopt(M_MMAP_THRESHOLD, (ceiling_bytes / 128) as std::ffi::c_int);
            mallopt(M_TRIM_THRESHOLD, (ceiling_bytes / 64) as std::ffi::c_int);
        }
    }
}

/// Gives what was freed back to the system now.
pub(super) fn trim() {
    malloc_trim(0);
}

/// Other allocators give back by themselves.
#[cfg(not(target_env = "gnu"))]
fn malloc_trim(_pad: usize) -> std::ffi::c_int {
    0
}

/// Whether the system has so much memory at once. Who finds none when he has to ends the process.
pub fn can_allocate(bytes: usize) -> bool {
    let mut room = Vec::<u8>::new();
    let found = room.try_reserve_exact(bytes);
    // Or the compiler leaves out what nobody uses.
    std::hint::black_box(&room);
    found.is_ok()
}

/// Gives back what was freed, from time to time; never returns.
pub async fn trim_periodically(env: &Env) {
    let mut pause = TRIM_INTERVAL;
    loop {
        env.clock.sleep(pause).await;
        let before = resident_kib(&env.files);
        let mut after = before;
        if before > TRIM_THRESHOLD_KIB {
            let _ = env.tasks.spawn_blocking(trim).await;
            after = resident_kib(&env.files);
        }
        pause = next_trim_interval(pause, before, after);
    }
}

fn next_trim_interval(pause: Duration, before_kib: u64, after_kib: u64) -> Duration {
    let is_in_use = before_kib > TRIM_THRESHOLD_KIB && after_kib > before_kib - before_kib / 16;
    if is_in_use { (2 * pause).min(TRIM_INTERVAL_MAX) } else { TRIM_INTERVAL }
}

fn resident_kib(files: &Files) -> u64 {
    status_kib(files, "VmRSS:")
}

/// The memory that the kernel cannot take back, as it can the pages of files.
pub(super) fn anonymous_bytes(files: &Files) -> u64 {
    status_kib(files, "RssAnon:") << 10
}

/// 0 where the system does not say.
fn status_kib(files: &Files, field: &str) -> u64 {
    let status = files.read("/proc/self/status".as_ref()).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    line.and_then(|line| line.trim().strip_suffix(" kB")?.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trimming_backs_off_only_while_it_releases_nothing() {
        let seconds = |pause, before_mib: u64, after_mib: u64| {
            next_trim_interval(Duration::from_secs(pause), before_mib << 10, after_mib << 10)
                .as_secs()
        };
        assert_eq!(seconds(5, 12, 12), 5, "small");
        assert_eq!(seconds(5, 300, 299), 10);
        assert_eq!(seconds(80, 300, 300), 80);
        assert_eq!(seconds(80, 300, 200), 5);
    }

    #[test]
    fn resident_size_is_read_from_procfs() {
        assert!(resident_kib(&Files::Real) > 1024);
        assert_eq!(malloc_trim(0) & !1, 0);
    }

    #[test]
    #[ignore = "run in another process by the test below"]
    fn under_a_limit() {
        use rustix::process::{Resource, Rlimit, setrlimit};
        const THREADS: usize = 16;
        if std::env::var_os("OTTLA_TEST_LIMITED").is_none() {
            return;
        }
        setrlimit(Resource::As, Rlimit { current: Some(900 << 20), maximum: None }).unwrap();
        tune_for_address_space_limit();
        let all = std::sync::Barrier::new(THREADS);
        std::thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| (can_allocate(100), all.wait()));
            }
        });
        assert!(can_allocate(300 << 20));
    }

    #[test]
    fn threads_do_not_use_up_a_limited_address_space() {
        let mut other = std::process::Command::new(std::env::current_exe().unwrap());
        other.args(["--ignored", "heap::tests::under_a_limit"]).env("OTTLA_TEST_LIMITED", "1");
        let said = String::from_utf8(other.output().unwrap().stdout).unwrap();
        assert!(said.contains("1 passed"), "{said}");
    }

    #[test]
    fn can_allocate_accepts_small_sizes_and_rejects_impossible_ones() {
        assert!(can_allocate(1 << 20) && !can_allocate(1 << 60));
    }
}
