//! Judges each directory's disk: whether it is stalled, cannot be read, or has just shown that it
//! works. Unlike a failure, each of these ends by itself.
//!
//! If only syncs hang, the directory is reported as stalled, but serves from the page cache for as
//! long as no request waits for them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use uuid::Uuid;

use super::directories::LogDirectories;
use ottla_base::common::{IntoBTree, lock};
use ottla_base::env::{CallTimer, DelayWatch, Disk, DiskSpace, Instant};
use ottla_base::reached;

const TICK: Duration = Duration::from_millis(250);
/// During a stall, a connection whose task does not run for this long is closed.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a failed read counts against its directory.
const READ_ERROR_LIFETIME: Duration = Duration::from_secs(20);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// For this long after a successful probe has begun, its directory counts as working, at least.
const PROOF_LIFETIME: Duration = Duration::from_secs(3);

/// What the watchdog knows of one directory, besides a stall.
#[derive(Default)]
pub(super) struct DiskFindings {
    read_error: Option<String>,
    is_probing: bool,
    has_hung_syncs: bool,
    next_probe: Instant,
    proof_end: Instant,
    usage: DiskUsage,
    /// Until then it gets no new logs, because a creation has found no room.
    pub(super) refusal_end: Instant,
}

#[derive(Default, Clone, Copy)]
pub(crate) struct DiskUsage {
    pub space: Option<DiskSpace>,
    pub cut_records_bytes: Option<u64>,
}

/// The state of a directory that was opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DirectoryState {
    /// Nothing is known against it.
    Online,
    /// It has just answered a probe.
    Proven,
    /// Records could not be sent. The text has the file and the cause.
    Unreadable(String),
    Stalled,
    Offline,
}

impl LogDirectories {
    pub(crate) fn state(&self, dir_index: usize) -> DirectoryState {
        let dir = &self.opened()[dir_index];
        let findings = lock(&dir.findings);
        match &findings.read_error {
            _ if dir.is_offline() => DirectoryState::Offline,
            _ if dir.storage().disk().is_stalled() || findings.has_hung_syncs => {
                DirectoryState::Stalled
            }
            Some(error) => DirectoryState::Unreadable(error.clone()),
            None if self.env.clock.now() < findings.proof_end => DirectoryState::Proven,
            None => DirectoryState::Online,
        }
    }

    /// A slow disk keeps its last figures, because a gap in a series would reset its alerts.
    pub(crate) fn usage(self: &Arc<Self>, dir_index: usize) -> DiskUsage {
        if !self.disks.get(dir_index).is_slow() {
            self.run_job(dir_index, move |log_dirs| {
                let dir = &log_dirs.opened()[dir_index];
                let space = log_dirs.disk_space(dir_index).ok();
                let cut_records_bytes = dir.storage().cut_records_bytes().ok();
                lock(&dir.findings).usage = DiskUsage { space, cut_records_bytes };
            });
        }
        lock(&self.opened()[dir_index].findings).usage
    }

    pub fn states(&self) -> impl Iterator<Item = (Uuid, DirectoryState)> {
        self.opened().iter().enumerate().map(|(index, dir)| (dir.id(), self.state(index)))
    }

    pub fn has_working_dir(&self) -> bool {
        self.states().any(|it| !matches!(it.1, DirectoryState::Stalled | DirectoryState::Offline))
    }

    /// Whether a disk is slow that is not stalled, and so may soon be.
    pub fn has_slow_dir(&self) -> bool {
        self.opened()
            .iter()
            .map(|dir| dir.storage().disk())
            .filter(|it| !it.is_stalled())
            .any(|it| it.is_slow() || !it.long_call_timer().recent_delay().is_zero())
    }

    /// One sentence for each directory that is in trouble. This makes no call to a disk.
    pub fn warnings(&self) -> Vec<String> {
        let opened = self.opened().iter().enumerate().filter_map(|(index, dir)| {
            let trouble = match self.state(index) {
                DirectoryState::Offline => "is offline".to_owned(),
                DirectoryState::Stalled => "is stalled: its disk does not answer".to_owned(),
                DirectoryState::Unreadable(error) => format!("has a read error: {error}"),
                _ if dir.storage().was_found_full() => "was full at the last write".to_owned(),
                DirectoryState::Online | DirectoryState::Proven => return None,
            };
            Some((dir.absolute_path(), trouble))
        });
        let unopened = self.unopened_paths().iter().map(|path| (&**path, "is offline".to_owned()));
        opened
            .chain(unopened)
            .map(|(path, trouble)| format!("log directory `{path}` {trouble}"))
            .collect()
    }

    /// Waits until each of several directories has answered a probe or counts as stalled.
    pub(super) fn reveal_stalls(self: &Arc<Self>) {
        if self.opened().len() > 1 && self.env.tasks.workers().is_some() {
            for dir_index in (0..self.opened().len()).filter(|index| !self.is_offline(*index)) {
                // An error is an answer too, and the caller's own calls will meet it.
                self.run_job(dir_index, move |it| drop(it.opened()[dir_index].storage().probe()));
            }
        }
    }

    /// Call this when the broker is fenced because its metadata has stalled, and when that has ended.
    pub fn set_fenced(&self, is_fenced: bool) {
        self.disks.is_broker_fenced.store(is_fenced, Ordering::Relaxed);
    }

    /// Has each directory show in the background that it works.
    pub fn start_probes(self: &Arc<Self>) {
        (0..self.opened().len()).for_each(|dir_index| self.start_probe(dir_index));
    }

    fn start_probe(self: &Arc<Self>, dir_index: usize) {
        let (now, mut findings) = (self.env.clock.now(), lock(&self.opened()[dir_index].findings));
        if findings.is_probing || now < findings.next_probe || self.is_stalled(dir_index) {
            return;
        }
        findings.is_probing = true;
        findings.next_probe = now + PROBE_INTERVAL;
        let log_dirs = self.clone();
        self.env.tasks.spawn_control(async move {
            let is_working = log_dirs.probe(dir_index).await;
            let mut findings = lock(&log_dirs.opened()[dir_index].findings);
            findings.is_probing = false;
            // On a slow disk, a proof must last until the next probe has ended.
            let duration = (log_dirs.env.clock.now() - now).min(2 * PROOF_LIFETIME);
            let lifetime = PROOF_LIFETIME.max(2 * duration + PROBE_INTERVAL);
            findings.proof_end = if is_working { now + lifetime } else { now };
        });
    }

    async fn probe(self: &Arc<Self>, dir_index: usize) -> bool {
        let log_dirs = self.clone();
        let probe = move || {
            let result = log_dirs.opened()[dir_index].storage().probe();
            result.inspect_err(|error| log_dirs.handle_dir_error(dir_index, error)).is_ok()
        };
        !self.is_offline(dir_index) && self.env.tasks.spawn_blocking(probe).await.unwrap_or(false)
    }

    /// Returns a task for each directory, which belongs on the control runtime. `timeout` is
    /// `ottla.disk.stall.timeout.ms`.
    pub fn watchdogs(
        self: &Arc<Self>,
        timeout: Duration,
    ) -> impl Iterator<Item = impl Future<Output = ()> + use<>> {
        (0..self.opened().len()).map(move |dir_index| {
            let log_dirs = self.clone();
            async move {
                let disk = log_dirs.disks.get(dir_index);
                tokio::select! {
                    biased;
                    () = log_dirs.watch_calls(dir_index, timeout) => {}
                    () = log_dirs.watch_probes(dir_index, timeout) => {}
                    () = log_dirs.probe_at_delays(dir_index, disk.long_call_timer()) => {}
                    () = log_dirs.probe_at_delays(dir_index, disk.sync_timer()) => {}
                    () = log_dirs.watch_reads(dir_index) => {}
                }
            }
        })
    }

    async fn watch_calls(self: &Arc<Self>, dir_index: usize, timeout: Duration) {
        let managed = &self.opened()[dir_index];
        let (dir, disk) = (managed.absolute_path(), managed.storage().disk());
        let mut watch = DelayWatch::new(disk.timer(), &self.env.clock, TICK);
        loop {
            while !self.holds_up_requests(dir_index, &mut watch, timeout).await {}
            disk.set_stalled(true);
            tracing::error!(
                dir,
                ?timeout,
                "log directory is stalled: its disk does not answer; other replicas take over where \
                 they can, and writes wait where they cannot"
            );
            tokio::select! {
                biased;
                () = self.end_stall(dir_index, &mut watch, timeout) => {}
                () = self.close_stuck_connections() => {}
            }
            reached!("end of a stall");
            tracing::warn!(dir, "log directory answers again");
            managed.stall_ended.notify_one();
            self.notify_placement_changed();
        }
    }

    fn has_hung_syncs(&self, dir_index: usize) -> bool {
        lock(&self.opened()[dir_index].findings).has_hung_syncs
    }

    /// Waits for a tick. A long call counts only once a probe has shown that it will not end.
    async fn holds_up_requests(
        &self,
        dir_index: usize,
        watch: &mut DelayWatch<'_>,
        timeout: Duration,
    ) -> bool {
        if !self.has_hung_syncs(dir_index) {
            return watch.tick_while_busy().await >= timeout;
        }
        let long_calls = self.disks.get(dir_index).long_call_timer();
        watch.tick().await.max(long_calls.recent_delay()) >= PROBE_INTERVAL
    }

    /// Waits until the calls have returned, then a probe, and in time the calls that have begun meanwhile.
    async fn end_stall(
        self: &Arc<Self>,
        dir_index: usize,
        watch: &mut DelayWatch<'_>,
        timeout: Duration,
    ) {
        loop {
            while !watch.tick().await.is_zero() || self.has_hung_syncs(dir_index) {}
            self.probe(dir_index).await;
            let mut delay = watch.tick().await;
            while !delay.is_zero() && delay < timeout {
                delay = watch.tick().await;
            }
            let is_sound = delay.is_zero() && !self.has_hung_syncs(dir_index);
            if is_sound && self.disks.try_end_stall(dir_index) {
                return;
            }
        }
    }

    /// Syncs hang if a step of a probe takes the `timeout`, and no log is flushed meanwhile.
    async fn watch_probes(self: &Arc<Self>, dir_index: usize, timeout: Duration) {
        let managed = &self.opened()[dir_index];
        let (dir, disk) = (managed.absolute_path(), managed.storage().disk());
        let mut watch = DelayWatch::new(disk.probe_timer(), &self.env.clock, TICK);
        loop {
            wait_for_hang(disk, &mut watch, timeout).await;
            lock(&managed.findings).has_hung_syncs = true;
            reached!("hung syncs");
            // This wakes the watch of the calls.
            drop(disk.begin_call());
            tracing::error!(
                dir,
                ?timeout,
                "log directory is stalled: no sync completes; other replicas take over where they can"
            );
            // A disk that answers just too late would otherwise come and go.
            loop {
                while !watch.tick().await.is_zero() {}
                tokio::select! {
                    biased;
                    _ = self.probe(dir_index) => break,
                    () = wait_for_hang(disk, &mut watch, timeout) => {}
                }
            }
            lock(&managed.findings).has_hung_syncs = false;
            if !disk.is_stalled() {
                tracing::warn!(dir, "log directory answers again");
            }
        }
    }

    async fn close_stuck_connections(&self) {
        let Some(workers) = self.env.tasks.workers() else { return std::future::pending().await };
        loop {
            // A client that has nowhere else to go would only send its records a second time.
            let spared = || {
                let partitions = self.topics.local_partitions();
                let kept = partitions.iter().filter(|it| !it.may_have_successor());
                kept.map(|it| it.address()).into_btree_set()
            };
            workers.close_stuck_connections(&self.env.clock, CONNECTION_TIMEOUT, spared).await;
        }
    }

    async fn probe_at_delays(self: &Arc<Self>, dir_index: usize, timer: &CallTimer) {
        let mut watch = DelayWatch::new(timer, &self.env.clock, TICK);
        loop {
            if watch.tick_while_busy().await >= PROBE_INTERVAL {
                self.start_probe(dir_index);
            }
        }
    }

    async fn watch_reads(&self, dir_index: usize) {
        let (managed, clock) = (&self.opened()[dir_index], &self.env.clock);
        let (dir, disk) = (managed.absolute_path(), managed.storage().disk());
        loop {
            let error = disk.next_read_error().await;
            tracing::error!(
                dir,
                error,
                "records cannot be sent; other replicas take over where they can"
            );
            lock(&managed.findings).read_error = Some(error);
            self.report_corruption();
            clock.sleep(READ_ERROR_LIFETIME).await;
            lock(&managed.findings).read_error = None;
        }
    }
}

async fn wait_for_hang(disk: &Disk, watch: &mut DelayWatch<'_>, timeout: Duration) {
    let mut standstill = Duration::ZERO;
    while standstill < timeout {
        let flush_count = disk.flush_count();
        let delay = watch.tick_while_busy().await;
        let has_progress = delay.is_zero() || disk.flush_count() != flush_count;
        standstill = if has_progress { Duration::ZERO } else { standstill + TICK };
    }
}
