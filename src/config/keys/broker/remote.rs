//! The keys of tiered storage.

use std::time::Duration;

use crate::keys::table::config_keys;
use crate::keys::value::{EtagStyle, RestoredAccess, S3Checksum, S3Encryption, StoreCredentials};
use ottla_base::common::Secret;

config_keys! {
    /// The remote store, and the pace of the work on it.
    RemoteKeys;

    /// The store of tiered topics: `s3://bucket/prefix`, `az://container/prefix`,
    /// `gs://bucket/prefix`, or a `file:///directory` that all nodes share. Once a cluster has used
    /// it, every node needs it.
    url: Option<String> = null, NotEmpty;
        key "ottla.remote.url", dynamic ReadOnly;
    /// The URL of an S3 service other than Amazon's. Defaults to `AWS_ENDPOINT_URL`.
    s3_endpoint: Option<String> = null, NotEmpty;
        key "ottla.remote.s3.endpoint", dynamic ReadOnly;
    /// The bucket's region. Defaults to `AWS_REGION`.
    s3_region: Option<String> = null, NotEmpty;
        key "ottla.remote.s3.region", dynamic ReadOnly;
    /// The id of the access key. Defaults to `AWS_ACCESS_KEY_ID`.
    s3_access_key_id: Option<String> = null, NotEmpty;
        key "ottla.remote.s3.access.key.id", dynamic ReadOnly;
    /// The secret of the access key. Defaults to `AWS_SECRET_ACCESS_KEY`.
    s3_secret_access_key: Option<Secret> = null, NotEmpty;
        key "ottla.remote.s3.secret.access.key", dynamic ReadOnly;
    /// A PEM file of the authorities to trust for the endpoint. Defaults to `AWS_CA_BUNDLE`.
    s3_ca_location: Option<String> = null, NotEmpty;
        key "ottla.remote.s3.ca.location", dynamic ReadOnly;
    /// `static` uses only the access key. `platform` may ask for a role or a metadata address.
    s3_credentials: StoreCredentials = "static", OneOf(StoreCredentials::NAMES);
        key "ottla.remote.s3.credentials", dynamic ReadOnly;
    /// The checksum that each put carries. A bucket with Object Lock needs one.
    s3_checksum: S3Checksum = "none", OneOfAnyCase(S3Checksum::NAMES);
        key "ottla.remote.s3.checksum", dynamic ReadOnly;
    /// The server-side encryption that each put asks for. With `none`, the bucket's default applies.
    s3_encryption: S3Encryption = "none", OneOfAnyCase(S3Encryption::NAMES);
        key "ottla.remote.s3.encryption", dynamic ReadOnly;
    /// The id, alias or ARN of the key for `sse-kms`. Without it, S3 uses the key that AWS manages.
    s3_kms_key_id: Option<String> = null, NotEmpty;
        key "ottla.remote.s3.kms.key.id", dynamic ReadOnly;
    /// Whether `sse-kms` asks for a bucket key, which saves calls of KMS.
    s3_kms_bucket_key: bool = "false", Any;
        key "ottla.remote.s3.kms.bucket.key", dynamic ReadOnly;
    /// How a conditional put spells an ETag. Some versions of Ceph match only a `bare` one.
    s3_etags: EtagStyle = "quoted", OneOfAnyCase(EtagStyle::NAMES);
        key "ottla.remote.s3.etags", dynamic ReadOnly;
    /// The name of the storage account. Defaults to `AZURE_STORAGE_ACCOUNT`.
    azure_account: Option<String> = null, NotEmpty;
        key "ottla.remote.azure.account", dynamic ReadOnly;
    /// An access key of the storage account. Defaults to `AZURE_STORAGE_KEY`.
    azure_account_key: Option<Secret> = null, NotEmpty;
        key "ottla.remote.azure.account.key", dynamic ReadOnly;
    /// A shared access signature, in place of the key. Defaults to `AZURE_STORAGE_SAS_TOKEN`.
    azure_sas_token: Option<Secret> = null, NotEmpty;
        key "ottla.remote.azure.sas.token", dynamic ReadOnly;
    /// The account, its endpoint and its key or token in one text, as Azure's portal shows it.
    /// Defaults to `AZURE_STORAGE_CONNECTION_STRING`.
    azure_connection_string: Option<Secret> = null, NotEmpty;
        key "ottla.remote.azure.connection.string", dynamic ReadOnly;
    /// The URL of the account's Blob service, if it is not `https://ACCOUNT.blob.core.windows.net`.
    /// Defaults to `AZURE_STORAGE_SERVICE_ENDPOINT`.
    azure_endpoint: Option<String> = null, NotEmpty;
        key "ottla.remote.azure.endpoint", dynamic ReadOnly;
    /// A PEM file of the authorities to trust for Azure's endpoint.
    azure_ca_location: Option<String> = null, NotEmpty;
        key "ottla.remote.azure.ca.location", dynamic ReadOnly;
    /// `static` uses only a key or token. `platform` may ask Entra ID or a metadata address.
    azure_credentials: StoreCredentials = "static", OneOf(StoreCredentials::NAMES);
        key "ottla.remote.azure.credentials", dynamic ReadOnly;
    /// The JSON file with a service account's key. Defaults to `GOOGLE_APPLICATION_CREDENTIALS`.
    gcs_key_location: Option<String> = null, NotEmpty;
        key "ottla.remote.gcs.key.location", dynamic ReadOnly;
    /// The URL of Google Cloud Storage, if it is not `https://storage.googleapis.com`.
    gcs_endpoint: Option<String> = null, NotEmpty;
        key "ottla.remote.gcs.endpoint", dynamic ReadOnly;
    /// A PEM file of the authorities to trust for Google's endpoint.
    gcs_ca_location: Option<String> = null, NotEmpty;
        key "ottla.remote.gcs.ca.location", dynamic ReadOnly;
    /// `static` uses only the key file. `platform` may use gcloud's login or ask a metadata address.
    gcs_credentials: StoreCredentials = "static", OneOf(StoreCredentials::NAMES);
        key "ottla.remote.gcs.credentials", dynamic ReadOnly;
    /// The HTTP proxy on the way to the store: `http://host:port`, with `user:password@` before the
    /// host if it needs a login. `HTTPS_PROXY` is not read.
    proxy: Option<Secret> = null, NotEmpty;
        key "ottla.remote.proxy", dynamic ReadOnly;
    /// Whether the topics that are not tiered are uploaded too. They stay whole on the disks.
    backup: bool = "false", Any;
        key "ottla.remote.backup", dynamic ReadOnly;
    /// How long the store keeps what is deleted, so that it can be restored; 0 deletes all restore
    /// points. With a backup it defaults to three days. Without the setting, it never gets shorter.
    points_retention_ms: Option<i64> = null, AtLeast(0);
        key "ottla.remote.points.retention.ms", dynamic ReadOnly;
    /// Takes over the store if it has this generation, and restores the cluster from it. That raises
    /// the generation, so the setting acts only once.
    restore_generation: Option<i64> = null, AtLeast(1);
        key "ottla.remote.restore.generation", dynamic ReadOnly;
    /// The state that a restore or `--open` gives instead of the newest: a time such as
    /// `2027-01-04T08:00:00Z`, or an earlier generation such as `generation-1`.
    restore_point: Option<String> = null, NotEmpty;
        key "ottla.remote.restore.point", dynamic ReadOnly;
    /// Whether a restore to a point gets the `newest` users, ACLs and quotas, or those of the `point`.
    restore_access: RestoredAccess = "newest", OneOf(RestoredAccess::NAMES);
        key "ottla.remote.restore.access", dynamic ReadOnly;
    /// Lets a restore with older disks give up their records that the store has deleted or replaced.
    restore_discards_local_records: bool = "false", Any;
        key "ottla.remote.restore.discard.local.records", dynamic ReadOnly;
    /// Lets restores, downloads and readers go on without the records of lost objects.
    skips_lost_records: bool = "false", Any;
        key "ottla.remote.skip.lost.records", dynamic ReadOnly;
    /// Lets a cluster of this generation take an empty store in place of its lost one, and give up
    /// the evicted records. That raises the generation, so the setting acts only once.
    replace_generation: Option<i64> = null, AtLeast(1);
        key "ottla.remote.replace.generation", dynamic ReadOnly;
    /// Serves the topics in the store without changing anything there, as `--open` does.
    read_only: bool = "false", Any;
        key "ottla.remote.read.only", dynamic ReadOnly;
    /// The longest that a record or a change of the metadata waits for its upload.
    upload_interval: Duration = "60000", AtLeast(10);
        key "ottla.remote.upload.interval.ms", dynamic ReadOnly;
    /// The longest that a stopping node goes on uploading what the store lacks.
    shutdown_timeout: Duration = "15000", AtLeast(0);
        key "ottla.remote.shutdown.timeout.ms", dynamic ReadOnly;
    /// Disk space for downloaded records, in the first log directory.
    cache_bytes: i64 = "1073741824", AtLeast(1 << 20);
        key "ottla.remote.cache.bytes", dynamic ReadOnly;
    /// How long a fetch that has nothing else waits for remote records, at least.
    fetch_max_wait: Duration = "500", AtLeast(1);
        key "remote.fetch.max.wait.ms", dynamic ClusterWide;
    /// How long ListOffsets waits for the remote store, unless the request has its own timeout.
    list_offsets_timeout: Duration as Long = "30000", AtLeast(1);
        key "remote.list.offsets.request.timeout.ms", dynamic ClusterWide;
    /// How often a replica with segments to evict looks whether the remote store has them.
    task_interval: Duration as Long = "30000", AtLeast(1);
        key "remote.log.manager.task.interval.ms", dynamic ReadOnly;
    /// The first wait after a failure of the remote store.
    task_retry_backoff: Duration as Long = "500", AtLeast(1);
        key "remote.log.manager.task.retry.backoff.ms", dynamic ReadOnly, internal;
    /// The longest wait after repeated failures of the remote store.
    task_retry_backoff_max: Duration as Long = "30000", AtLeast(1);
        key "remote.log.manager.task.retry.backoff.max.ms", dynamic ReadOnly, internal;
    /// Maximum rate of a broker's uploads to the remote store.
    copy_bytes_per_second: i64 = "9223372036854775807", AtLeast(1);
        key "remote.log.manager.copy.max.bytes.per.second", dynamic ClusterWide;
    /// Maximum rate of a broker's downloads from the remote store.
    fetch_bytes_per_second: i64 = "9223372036854775807", AtLeast(1);
        key "remote.log.manager.fetch.max.bytes.per.second", dynamic ClusterWide;
    /// Whether an empty follower skips the leader's local segments that are in the remote store.
    follower_fetch_last_tiered_offset: bool = "false", Any;
        key "follower.fetch.last.tiered.offset.enable", dynamic ClusterWide;
}
