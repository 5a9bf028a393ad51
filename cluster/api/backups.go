package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// BackupHeader must be "yes" in a POST or DELETE to /v1/backups and /v1/restore.
const BackupHeader = "X-Balsa-Backup"

// LatestBackup stands for the newest complete backup, in place of a backup's ID.
const LatestBackup = "latest"

// NoBackup begins the reason with which a request for an unknown backup fails.
const NoBackup = "there is no backup"

// NoController is the reason with which a request about backups fails while the broker knows no working controller.
const NoController = "the cluster has no controller at the moment: try again"

// Backups lists the backups of a cluster in the object store, newest first. An empty cluster ID means all clusters.
func (c Client) Backups(ctx context.Context, cluster string) (*BackupList, error) {
	path := "/v1/backups"
	if cluster != "" {
		path += "?cluster=" + url.QueryEscape(cluster)
	}
	return fetch[BackupList](ctx, c, http.MethodGet, path, "")
}

// BackupStatus returns the state of the cluster's backups, verifications and restores. It does not wait for the object
// store, so it is suitable for polling.
func (c Client) BackupStatus(ctx context.Context) (*BackupStatus, error) {
	return fetch[BackupStatus](ctx, c, http.MethodGet, "/v1/backups/status", "")
}

// CreateBackup starts a backup, and returns without waiting for it. If another backup is running, the new backup is
// queued, so that it contains everything that was acknowledged before the call. BackupStatus.Jobs has its progress.
func (c Client) CreateBackup(ctx context.Context) (*BackupJob, error) {
	return fetch[BackupJob](ctx, c, http.MethodPost, "/v1/backups", BackupHeader)
}

// CreateVHostBackup is CreateBackup for the topics and queues of one virtual host.
func (c Client) CreateVHostBackup(ctx context.Context, vhost string) (*BackupJob, error) {
	return fetch[BackupJob](ctx, c, http.MethodPost, "/v1/backups?vhost="+url.QueryEscape(vhost), BackupHeader)
}

// VerifyBackup starts to download and check everything that a backup needs, and returns without waiting. The argument
// backup is an ID or LatestBackup. BackupStatus.Jobs has the progress and the result.
func (c Client) VerifyBackup(ctx context.Context, backup string) (*BackupJob, error) {
	return fetch[BackupJob](ctx, c, http.MethodPost, "/v1/backups/"+url.PathEscape(backup)+"/verify", BackupHeader)
}

// Restore starts a restore, and returns without waiting for it. BackupStatus.Restore has its progress.
func (c Client) Restore(ctx context.Context, r RestoreRequest) (*Restore, error) {
	return exchange[Restore](ctx, c, http.MethodPost, "/v1/restore", BackupHeader, r)
}

// CancelRestore ends the running restore of one topic or queue, and deletes that topic or queue. It is refused if
// clients may have written to it.
func (c Client) CancelRestore(ctx context.Context) (*Restore, error) {
	return fetch[Restore](ctx, c, http.MethodDelete, "/v1/restore", BackupHeader)
}

// PlanCancel makes the checks of CancelRestore. It is a GET, because older brokers would ignore a parameter dry_run.
func (c Client) PlanCancel(ctx context.Context) (*Restore, error) {
	return fetch[Restore](ctx, c, http.MethodGet, "/v1/restore/cancel", "")
}

// DeleteBackup deletes a backup of this cluster, or of one that it has taken over.
func (c Client) DeleteBackup(ctx context.Context, backup string, dryRun bool) (*BackupDeletion, error) {
	path := "/v1/backups/" + url.PathEscape(backup) + "?dry_run=" + strconv.FormatBool(dryRun)
	return fetch[BackupDeletion](ctx, c, http.MethodDelete, path, BackupHeader)
}

// ResumeRestored ends the hold of restored topics and queues.
func (c Client) ResumeRestored(ctx context.Context, r ResumeRequest) (*Resumed, error) {
	return exchange[Resumed](ctx, c, http.MethodPost, "/v1/restore/resume", BackupHeader, r)
}

// BackupList is the response of GET /v1/backups.
type BackupList struct {
	Backups []Backup `json:"backups"` // newest first
}

// BackupDeletion is the response of DELETE /v1/backups/{backup}.
type BackupDeletion struct {
	Backup *Backup `json:"backup"`
	Effect string  `json:"effect"` // what is lost with it, and when its space is freed
}

// Backup describes one backup in the object store.
type Backup struct {
	ID      string    `json:"id"`      // for example 20261226T193000Z-5f3a9c1e
	Cluster string    `json:"cluster"` // the ID of the cluster that made it
	Time    time.Time `json:"time"`    // it contains everything that was acknowledged before this time
	Version string    `json:"version"` // of Balsa
	// VHost is set if the backup has only the topics and queues of this virtual host.
	VHost string `json:"vhost,omitempty"`

	Topics      int   `json:"topics"` // without queues and internal topics
	Queues      int   `json:"queues"`
	Partitions  int   `json:"partitions"`
	Bytes       int64 `json:"bytes"`          // what a restore downloads
	Uploaded    int64 `json:"uploaded_bytes"` // what this backup added to the object store
	TookMillis  int64 `json:"took_ms"`
	PauseMillis int64 `json:"pause_ms"` // how long transactions were paused

	// A partial backup lacks MissingCount partitions, or some of their records. Missing names the first few.
	MissingCount int                `json:"missing_count"`
	Missing      []MissingPartition `json:"missing,omitempty"`

	// The setting balsa.backup.topics.exclude has left out ExcludedCount topics and queues. Excluded names the first few.
	ExcludedCount int      `json:"excluded_count,omitempty"`
	Excluded      []string `json:"excluded,omitempty"`

	// Damage is set while this cluster knows that the backup has lost objects since it was made.
	Damage *BackupDamage `json:"damage,omitempty"`

	// Error is set if the manifest is damaged or has an unknown format. Only ID, Cluster and Time are then valid.
	Error string `json:"error,omitempty"`
}

// Complete reports whether the backup is readable, contains every partition, and has no known damage.
func (b *Backup) Complete() bool { return b.Error == "" && b.MissingCount == 0 && b.Damage == nil }

// BackupDamage describes the missing and damaged objects of a backup.
type BackupDamage struct {
	Backup  string        `json:"backup"`
	Cluster string        `json:"cluster"`
	Objects int           `json:"objects"`
	Example BackupProblem `json:"example"`
}

// MissingPartition is a partition that a partial backup lacks.
type MissingPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Reason    string `json:"reason"`
}

// BackupStatus is the response of GET /v1/backups/status.
type BackupStatus struct {
	// Unavailable says why the cluster cannot make backups, for example because it has no object store.
	Unavailable     string    `json:"unavailable,omitempty"`
	IntervalMillis  int64     `json:"interval_ms"` // -1 if backups are made only on demand
	RetentionMillis int64     `json:"retention_ms"`
	Next            time.Time `json:"next,omitzero"` // when the next scheduled backup begins

	Last         *Backup `json:"last,omitempty"`          // the newest backup, which may be partial
	LastComplete *Backup `json:"last_complete,omitempty"` // the newest complete backup
	Error        string  `json:"error,omitempty"`         // why the last attempt failed; empty after a success

	// DamagedCount backups are known to have lost objects. Damaged describes the first few, newest first.
	DamagedCount int            `json:"damaged_count,omitempty"`
	Damaged      []BackupDamage `json:"damaged,omitempty"`

	// Exclude is the value of balsa.backup.topics.exclude. ExcludeIgnored says why it has no effect yet; only
	// a broker of the oldest supported release sets it, at a low feature level.
	Exclude        string `json:"exclude,omitempty"`
	ExcludeIgnored string `json:"exclude_ignored,omitempty"`
	// The limits of each broker, or 0 if there is none.
	UploadRate   int64 `json:"upload_bytes_per_second,omitempty"`
	DownloadRate int64 `json:"download_bytes_per_second,omitempty"`

	// Jobs lists the queued, running and recently finished backups and verifications, oldest first. The controller
	// keeps this list in memory. If a job disappears from it, the controller has changed, and the job must be started
	// again.
	Jobs []BackupJob `json:"jobs"`

	Restore *Restore `json:"restore,omitempty"` // the running restore, or else the last one
	// Held counts the restored topics and queues in which nothing expires until they are resumed.
	Held int `json:"held,omitempty"`
}

// Job returns the job with an ID, or nil.
func (s *BackupStatus) Job(id string) *BackupJob {
	for i := range s.Jobs {
		if s.Jobs[i].ID == id {
			return &s.Jobs[i]
		}
	}
	return nil
}

// Values of BackupJob.Kind.
const (
	JobBackup = "backup"
	JobVerify = "verify"
)

// Values of BackupJob.State and Restore.State.
const (
	JobPlanned   = "planned" // a dry run
	JobQueued    = "queued"
	JobRunning   = "running"
	JobDone      = "done"
	JobFailed    = "failed"
	JobCancelled = "cancelled"
)

// BackupJob is a backup or a verification. A backup that turns out partial has the state JobDone. A verification that
// finds a problem has the state JobFailed.
type BackupJob struct {
	ID       string         `json:"id"`
	Kind     string         `json:"kind"`
	State    string         `json:"state"`
	Started  time.Time      `json:"started,omitzero"`
	Finished time.Time      `json:"finished,omitzero"`
	Progress BackupProgress `json:"progress"`
	Backup   *Backup        `json:"backup,omitempty"` // the backup that was made, or that is being verified
	Error    string         `json:"error,omitempty"`

	// A verification has found ProblemCount missing or damaged objects. Problems describes the first few.
	ProblemCount int             `json:"problem_count"`
	Problems     []BackupProblem `json:"problems,omitempty"`
}

// Ended reports whether the job is neither queued nor running.
func (j *BackupJob) Ended() bool { return j.State != JobQueued && j.State != JobRunning }

// BackupProgress is the progress of a backup, a verification or a restore.
type BackupProgress struct {
	Step           string `json:"step"` // for example "uploading"
	Partitions     int    `json:"partitions"`
	PartitionsDone int    `json:"partitions_done"`
	Bytes          int64  `json:"bytes"`
	BytesDone      int64  `json:"bytes_done"`
	LeftMillis     int64  `json:"left_ms"` // the estimated remaining time, or -1 if it is unknown
}

// BackupProblem is a reason why a partition cannot be restored.
type BackupProblem struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Problem   string `json:"problem"` // names the object, if one is missing or damaged
}

// RestoreRequest selects a backup, and what to restore from it. Without Topic and Queue, it restores the virtual host
// VHost, or else the whole cluster, which must have no topics. Backups are always read from the cluster's own object
// store (balsa.remote.url).
type RestoreRequest struct {
	// Backup is a backup's ID. If it is empty or LatestBackup, the newest suitable backup is used that is not newer
	// than At. For one topic or queue, a backup is suitable if it contains that topic or queue.
	Backup string    `json:"backup,omitempty"`
	At     time.Time `json:"at,omitzero"`
	// Cluster is the ID of the cluster that made the backup. For one topic or queue it defaults to this cluster. For a
	// whole cluster it is needed only if the object store has backups of several other clusters.
	Cluster string `json:"cluster,omitempty"`

	Topic string `json:"topic,omitempty"`
	Queue string `json:"queue,omitempty"`
	VHost string `json:"vhost,omitempty"` // of Topic or Queue, or else the selection itself
	As    string `json:"as,omitempty"`    // another name for the restored topic or queue

	// AllowPartial accepts a partial backup. The partitions that it lacks are created empty. It also gives up the
	// records of missing or damaged objects, for which the restore first reads the whole backup.
	AllowPartial bool `json:"allow_partial,omitempty"`
	// NoHold lets retention, TTLs and forwarding apply at once, instead of after ResumeRestored.
	NoHold bool `json:"no_hold,omitempty"`
	// AllowWeakerSecurity accepts that this cluster lets more clients read the records than the backup's cluster did.
	AllowWeakerSecurity bool `json:"allow_weaker_security,omitempty"`
	// Passwords says which password a user keeps who has another one here than in the backup of a whole cluster. If it
	// is empty and there is such a user, the restore is refused.
	Passwords string `json:"passwords,omitempty"`
	// DryRun makes all checks and returns the plan, but changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
}

// The values of RestoreRequest.Passwords.
const (
	PasswordsOfBackup  = "backup"
	PasswordsOfCluster = "cluster"
)

// Restore describes a restore. Its state is in the metadata, so it continues after restarts. A restore does not fail:
// it retries a partition that cannot be downloaded, and lists the reason in Problems until it succeeds or is cancelled.
type Restore struct {
	ID      string `json:"id"`
	State   string `json:"state"` // JobPlanned, JobRunning, JobDone or JobCancelled
	Backup  string `json:"backup"`
	Cluster string `json:"cluster"` // that made the backup
	// Topic names the one topic that is restored, or is empty for a whole cluster. For a queue, Queue is its name.
	Topic string `json:"topic,omitempty"`
	Queue string `json:"queue,omitempty"`
	VHost string `json:"vhost,omitempty"` // set instead of Topic if a whole virtual host is restored

	BackupTime time.Time      `json:"backup_time"`
	Started    time.Time      `json:"started,omitzero"`
	Finished   time.Time      `json:"finished,omitzero"`
	Progress   BackupProgress `json:"progress"`

	// Notes lists how the result differs from the backup, for example in a lower replication factor. Only the response
	// to the request that starts, plans or cancels the restore has them.
	Notes    []string        `json:"notes,omitempty"`
	Problems []BackupProblem `json:"problems,omitempty"`

	// LostCount counts the parts of the backup that were given up. Lost describes the first few.
	LostCount int             `json:"lost_count,omitempty"`
	Lost      []BackupProblem `json:"lost,omitempty"`
}

// ResumeRequest selects the topic or queue whose hold ends. Without Topic and Queue, it selects all, except the queues
// that were restored alone and would send their messages to other queues again.
type ResumeRequest struct {
	Topic  string `json:"topic,omitempty"`
	Queue  string `json:"queue,omitempty"`
	VHost  string `json:"vhost,omitempty"` // of Topic or Queue, or else the selection itself
	DryRun bool   `json:"dry_run,omitempty"`
}

// Resumed is the response of POST /v1/restore/resume. It names queues by their topics.
type Resumed struct {
	Topics []string `json:"topics"`
	// Skipped lists the queues that stay on hold until a request names them.
	Skipped []string `json:"skipped,omitempty"`
	DryRun  bool     `json:"dry_run,omitempty"`
	// Effects lists the topics that can lose something, those with the most records first. Only a dry run has it.
	Effects []ResumeEffect `json:"effects,omitempty"`
}

// ResumeEffect says what the end of its hold can remove from a topic or queue.
type ResumeEffect struct {
	Topic string `json:"topic"`
	// Records counts the offsets that are older than the retention time, or the messages of a queue that still has
	// restored ones. It omits the partitions whose leaders did not respond.
	Records int64  `json:"records"`
	Effect  string `json:"effect"`
}
