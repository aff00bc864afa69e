//! The calls of `--test` as blocking methods, for an embedded broker and for a cluster.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::{Builder, Error, block_on};
use ottla_base::env::Tasks;
use ottla_node::{
    AdvanceParams, AdvanceResult, AssignmentParams, ClearFaultsParams, Eviction, Fault,
    GroupParams, JournalEntry, JournalQuery, PauseParams, ReadQuery, Record, ResetParams,
    SeedOptions, SnapshotParams, StoredRecord, TestControl, TestError,
};

/// What a test can do to an [`EmbeddedBroker`](crate::EmbeddedBroker) or an
/// [`EmbeddedCluster`](crate::EmbeddedCluster), which both have these methods.
///
/// Each call blocks until clients of all nodes see its effect. All fail without [`Builder::test`],
/// and change nothing if an argument is wrong. `docs/reference/test-control.md` has the details.
///
/// ```
/// use ottla::{EmbeddedBroker, Fault, Record, RequestMatch};
///
/// let broker = EmbeddedBroker::builder().test().start()?;
/// broker.seed([Record::new("orders", "tea").key("1")])?;
/// let fork = broker.fork()?;
/// fork.inject(Fault::disconnect(RequestMatch::api("Produce")).after_work())?;
/// broker.reset(&[])?;
/// # Ok::<(), ottla::Error>(())
/// ```
pub struct TestCalls {
    pub(super) control: Option<Arc<TestControl>>,
    pub(super) tasks: Tasks,
    /// The settings that the broker was started with.
    pub(super) builder: Builder,
}

impl fmt::Debug for TestCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TestCalls").field(&self.control).finish()
    }
}

impl TestCalls {
    /// Deletes the records of all topics but those to `keep`, and clears the faults and the journal.
    /// Clients stay connected.
    pub fn reset(&self, keep: &[&str]) -> Result<(), Error> {
        let keep = keep.iter().map(ToString::to_string).collect();
        self.call(async |control| control.reset(ResetParams { keep }).await)
    }

    /// Saves records, topics and committed offsets. The path is for [`Builder::start_from`].
    pub fn snapshot(&self, name: &str) -> Result<PathBuf, Error> {
        let params = SnapshotParams { name: name.to_owned() };
        self.call(async |control| Ok(control.snapshot(params).await?.path))
    }

    /// Goes back to a snapshot, while clients stay connected. There is always one named `start`.
    pub fn restore(&self, name: &str) -> Result<(), Error> {
        let params = SnapshotParams { name: name.to_owned() };
        self.call(async |control| control.restore(params).await)
    }

    /// Writes records, creates their topics if need be, and returns how many there were.
    pub fn seed(&self, records: impl IntoIterator<Item = Record>) -> Result<u64, Error> {
        self.seed_with(records, SeedOptions::default())
    }

    /// Like [`Self::seed`], but may encode the records by their schemas, or leave gaps between them.
    pub fn seed_with(
        &self,
        records: impl IntoIterator<Item = Record>,
        options: SeedOptions,
    ) -> Result<u64, Error> {
        let records = Vec::from_iter(records);
        self.call(async move |control| Ok(control.seed_with(records, options).await?.count))
    }

    /// Returns the committed records of a topic, in the order of their partitions and offsets.
    ///
    /// # Errors
    /// The topic does not exist, or fewer records came than the query waits for.
    pub fn read(&self, query: ReadQuery) -> Result<Vec<StoredRecord>, Error> {
        self.call(async |control| Ok(control.read(query).await?.records))
    }

    /// Waits until the group has at least so many `members`, and would get each new record.
    pub fn wait_for_assignment(
        &self,
        group: &str,
        members: usize,
        timeout: Duration,
    ) -> Result<(), Error> {
        let GroupParams { group, wait_ms } = group_params(group, timeout);
        let params = AssignmentParams { group, members, wait_ms };
        self.call(async |control| control.wait_for_assignment(params).await)
    }

    /// Waits until the group has committed all that its topics hold now.
    pub fn wait_until_caught_up(&self, group: &str, timeout: Duration) -> Result<(), Error> {
        let params = group_params(group, timeout);
        self.call(async |control| control.wait_until_caught_up(params).await)
    }

    /// Lets a running group catch up, and then read and commit all its records once more.
    pub fn redeliver(&self, group: &str, timeout: Duration) -> Result<(), Error> {
        let params = group_params(group, timeout);
        self.call(async |control| control.redeliver(params).await.map(drop))
    }

    /// Adds a rule that removes the next member that commits from the group, and returns its id.
    pub fn evict(&self, group: &str) -> Result<u64, Error> {
        let eviction = Eviction { group: group.to_owned(), ..Eviction::default() };
        Ok(self.control()?.evict(eviction).map_err(Error::new)?.id)
    }

    /// Adds a rule that makes requests fail, and returns its id.
    pub fn inject(&self, fault: Fault) -> Result<u64, Error> {
        self.call(async move |control| Ok(control.inject(&fault)?.id))
    }

    /// Removes the rule with this `id`, or all rules.
    pub fn clear_faults(&self, id: Option<u64>) -> Result<(), Error> {
        self.control()?.clear_faults(ClearFaultsParams { id }).map_err(Error::new)
    }

    /// Returns the requests of clients that match, oldest first.
    ///
    /// # Errors
    /// Fewer came than the query waits for, or the journal has dropped some that may have matched.
    pub fn requests(&self, query: JournalQuery) -> Result<Vec<JournalEntry>, Error> {
        let min = query.min;
        let found = self.call(async move |control| control.requests(&query).await)?;
        found.check(min).map_err(Error::new)?;
        Ok(found.requests)
    }

    /// The `seq` of the journal's newest entry. With [`JournalQuery::after`], a later query then
    /// finds only what has happened since, however full the journal is.
    pub fn last_request_seq(&self) -> Result<u64, Error> {
        self.call(async |control| Ok(control.requests(&JournalQuery::default()).await?.last))
    }

    /// Lets retention, compaction and timeouts run as if `duration` had passed. With `sessions`, the
    /// members of groups expire too.
    pub fn advance(&self, duration: Duration, sessions: bool) -> Result<AdvanceResult, Error> {
        let ms = duration.as_millis().try_into().unwrap_or(u64::MAX);
        self.call(async move |control| control.advance(AdvanceParams { ms, sessions }).await)
    }

    /// Freezes one node, or all. It keeps its connections and answers nothing, until it is resumed.
    pub fn pause(&self, node: Option<i32>) -> Result<(), Error> {
        self.call(async move |control| control.pause(PauseParams { node }).await)
    }

    /// Lets one paused node, or all, go on.
    pub fn resume(&self, node: Option<i32>) -> Result<(), Error> {
        self.control()?.resume(PauseParams { node }).map_err(Error::new)
    }

    /// The settings of a fork from the snapshot `name`, or from a new one.
    pub(super) fn fork_builder(&self, name: Option<&str>) -> Result<Builder, Error> {
        let path = match name {
            Some(name) => self.control()?.snapshot_path(name).map_err(Error::new)?,
            // One name keeps them from piling up. A fork that is starting survives a replacement.
            None => self.snapshot("ottla-fork")?,
        };
        let builder = Builder { topics: Vec::new(), is_fork: true, ..self.builder.clone() };
        Ok(builder.start_from(path))
    }

    fn control(&self) -> Result<&Arc<TestControl>, Error> {
        self.control.as_ref().ok_or_else(|| Error::new("this needs `.test()` on the builder"))
    }

    fn call<T, F>(&self, call: impl FnOnce(Arc<TestControl>) -> F) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, TestError>> + Send + 'static,
    {
        block_on(&self.tasks, call(self.control()?.clone()))?.map_err(Error::new)
    }
}

fn group_params(group: &str, timeout: Duration) -> GroupParams {
    let wait_ms = timeout.as_millis().try_into().unwrap_or(u64::MAX);
    GroupParams { group: group.to_owned(), wait_ms }
}
