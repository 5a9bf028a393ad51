package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// MirrorHeader must be "yes" in a request that changes a mirror; see BrokerHeader.
const MirrorHeader = "X-Balsa-Mirror"

// MirrorPath returns the path of a mirror.
func MirrorPath(name string) string { return "/v1/mirrors/" + url.PathEscape(name) }

// Mirrors lists the mirrors by name, without their topics and groups.
func (c Client) Mirrors(ctx context.Context) (list []Mirror, err error) {
	err = c.Get(ctx, "/v1/mirrors", &list)
	return list, err
}

// Mirror returns the status of a mirror with its topics and groups, and optionally with all partitions.
func (c Client) Mirror(ctx context.Context, name string, partitions bool) (*Mirror, error) {
	path := MirrorPath(name)
	if partitions {
		path += "?partitions=true"
	}
	return fetch[Mirror](ctx, c, http.MethodGet, path, "")
}

// CreateMirror connects to the source and creates a mirror. The topics appear with the first round.
func (c Client) CreateMirror(ctx context.Context, m NewMirror) (*Mirror, error) {
	path := "/v1/mirrors?at=" + strconv.FormatInt(cmp.Or(m.At, time.Now().UnixMilli()), 10)
	return exchange[Mirror](ctx, c, http.MethodPost, path, MirrorHeader, m)
}

// ChangeMirror applies an action to a mirror.
func (c Client) ChangeMirror(
	ctx context.Context, name string, action MirrorAction, change MirrorChange,
) (*MirrorResult, error) {
	method, path := action.Route(MirrorPath(name))
	return exchange[MirrorResult](ctx, c, method, path, MirrorHeader, change)
}

// NewMirror is the request to create a mirror. The patterns of topics and groups are among the settings.
type NewMirror struct {
	Name     string            `json:"name"`
	Settings map[string]string `json:"settings"`
	// WithoutMessages is the consent for a source whose queues can only be declared; see ErrMessagesNotCopied.
	WithoutMessages bool `json:"without_messages,omitempty"`
	// At is the time of the first attempt in Unix milliseconds, by which a broker recognizes a repeated request. It is
	// sent in the query, because older brokers reject unknown fields.
	At int64 `json:"-"`
}

// ErrMessagesNotCopied refuses a NewMirror that lacks WithoutMessages. Its HTTP status is 412.
var ErrMessagesNotCopied = errors.New("the messages of queues are not copied")

// MirrorAction is an operation on an existing mirror.
type MirrorAction string

// The actions, with the fields of MirrorChange that they use besides DryRun.
const (
	// MirrorAlter changes settings (Settings).
	MirrorAlter MirrorAction = "alter"
	// MirrorPause stops all requests to the source, and MirrorResume continues them.
	MirrorPause  MirrorAction = "pause"
	MirrorResume MirrorAction = "resume"
	// MirrorPromote starts a promotion (Topics, Force). Mirror.Waiting then says what it is waiting for.
	MirrorPromote MirrorAction = "promote"
	// MirrorCancel cancels the promotions that are still waiting (Topics).
	MirrorCancel MirrorAction = "cancel"
	// MirrorFailover promotes without asking the source (Topics). It waits up to 20 seconds for the partitions.
	MirrorFailover MirrorAction = "failover"
	// MirrorReverse closes the topics of a Balsa source, promotes, and lets the source copy from this cluster (Force,
	// and Name and Settings for the mirror at the source). It is complete when Mirror.Reversing is false.
	MirrorReverse MirrorAction = "reverse"
	// MirrorReset deletes copies, so that they are copied again (Topics, which is required). With Force it also deletes
	// local topics that keep the mirror from copying the source's topics of the same name.
	MirrorReset MirrorAction = "reset"
	// MirrorRescue moves the messages that only a former primary has to its source, and resets their queues (Topics).
	// It must be repeated until MirrorResult.Left is 0.
	MirrorRescue MirrorAction = "rescue"
	// MirrorDelete deletes the mirror (DeleteTopics). Promoted topics are always kept.
	MirrorDelete MirrorAction = "delete"
)

// MirrorActions lists all actions.
var MirrorActions = []MirrorAction{
	MirrorAlter, MirrorPause, MirrorResume, MirrorPromote, MirrorCancel, MirrorFailover, MirrorReverse, MirrorReset,
	MirrorRescue, MirrorDelete,
}

// Route returns the method and the path of the action, given the path of the mirror.
func (a MirrorAction) Route(mirror string) (method, path string) {
	if a == MirrorDelete {
		return http.MethodDelete, mirror
	}
	return http.MethodPost, mirror + "/" + string(a)
}

// MirrorChange holds the arguments of a MirrorAction.
type MirrorChange struct {
	// Topics is a comma-separated list of regular expressions for whole names. If it is empty, the action applies to
	// the whole mirror.
	Topics       string             `json:"topics,omitempty"`
	Force        bool               `json:"force,omitempty"`
	DeleteTopics bool               `json:"delete_topics,omitempty"` // delete the copies that are not promoted
	Name         string             `json:"name,omitempty"`
	Settings     map[string]*string `json:"settings,omitempty"` // null restores the default
	DryRun       bool               `json:"dry_run,omitempty"`  // check the action and list its topics, but change nothing
	// Trial keeps the source's topics open after a failover of the whole mirror.
	Trial bool `json:"trial,omitempty"`
}

// MirrorResult is the outcome of a MirrorAction.
type MirrorResult struct {
	Topics []string `json:"topics"` // the topics that the action affects
	// Mirror is the status after the action, or before it for MirrorDelete.
	Mirror Mirror `json:"mirror"`
	// Aborted lists the open transactions that a failover aborts.
	Aborted []MirrorTransaction `json:"aborted,omitempty"`
	// Incomplete lists the topics of a failover for which Mirror.CompleteUpTo does not hold, because they were stopped or
	// in their first copy.
	Incomplete []string `json:"incomplete,omitempty"`
	// Destroys lists what is deleted with the topics, and may exist nowhere else.
	Destroys []string `json:"destroys,omitempty"`
	// LeftOut lists what the mirror lacked when a failover or reversal began.
	LeftOut []MirrorNotice `json:"left_out,omitempty"`
	// Overrides lists the differences between the clusters that a forced reversal decides in favour of this one.
	Overrides []string `json:"overrides,omitempty"`
	// Moved counts the messages that this request of a rescue has moved, and Left those that remain.
	Moved int64 `json:"moved,omitempty"`
	Left  int64 `json:"left,omitempty"`
}

// MirrorTransaction is a transaction of the source that is open in a partition's copy.
type MirrorTransaction struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	ProducerID  int64  `json:"producer_id"`
	FirstOffset int64  `json:"first_offset"`
}

// The states of mirrors, topics and partitions.
const (
	MirrorCopying   = "copying"
	MirrorPaused    = "paused"
	MirrorStopped   = "stopped" // not for a mirror; see MirrorCounts.Stopped
	MirrorPromoting = "promoting"
	MirrorPromoted  = "promoted"
	MirrorClosed    = "closed" // a reversal has closed the topics, and the other cluster is not promoted yet
)

// Mirror is the status of a mirror, as the controller's leader last saw it.
type Mirror struct {
	Name            string            `json:"name"`
	State           string            `json:"state"`
	Source          string            `json:"source"` // the bootstrap addresses
	SourceClusterID string            `json:"source_cluster_id"`
	Settings        map[string]string `json:"settings"` // those that were set
	Created         time.Time         `json:"created"`
	// CompleteUpTo is the time up to which all records and group offsets of the source are here, except in partitions
	// that are stopped or in their first copy, and except for LeftOut. It is zero before the first round has finished.
	CompleteUpTo time.Time `json:"complete_up_to,omitzero"`
	// Observed is when the source last reported its offsets. It is zero if it has not done so to this controller. The
	// source's offsets and the lag are then unknown.
	Observed time.Time `json:"observed,omitzero"`
	// Error says why the last round failed, or is empty.
	Error string `json:"error,omitempty"`
	MirrorCounts
	// Rate is the number of offsets that were recently copied per second. LeftMillis estimates the time until the lag
	// is 0. It is -1 if that is unknown or the lag does not shrink.
	Rate       float64 `json:"offsets_per_second"`
	LeftMillis int64   `json:"left_ms"`
	// Waiting says in sentences what a promotion, a reversal or a delayed round is waiting for.
	Waiting   []string `json:"waiting,omitempty"`
	Reversing bool     `json:"reversing,omitempty"`
	// Cancelled says why the mirror has cancelled its last reversal by itself. A new controller does not know it.
	Cancelled string `json:"cancelled,omitempty"`
	// WatchedUntil is when the mirror stops watching the source of its promoted topics, unless it still copies.
	WatchedUntil time.Time `json:"watched_until,omitzero"`
	TopicCount   int       `json:"topic_count"`
	GroupCount   int       `json:"group_count"`
	// Definitions counts the ACLs, users and other definitions that the mirror has created.
	Definitions int `json:"definitions"`

	Topics []MirrorTopic `json:"topics,omitempty"`
	Groups []MirrorGroup `json:"groups,omitempty"`

	// LeftOut lists what this cluster lacks, the most severe first. A list of mirrors has only the first few entries.
	LeftOut []MirrorNotice `json:"left_out,omitempty"`
	// LeftOutKnown is false if no complete reading of the source is on record, so anything else may be missing too.
	LeftOutKnown bool `json:"left_out_known"`
	// Missing counts the entries with SeverityMissing.
	Missing int `json:"missing"`
}

// MirrorCounts sums up the partitions of a mirror or a topic.
type MirrorCounts struct {
	Partitions int `json:"partition_count"`
	FirstCopy  int `json:"first_copy"` // partitions that have not taken part in a finished round yet
	Stopped    int `json:"stopped"`
	Promoted   int `json:"promoted"`
	Unheard    int `json:"unheard"` // partitions whose leader in this cluster has not responded
	// Unmeasured counts the partitions whose lag is unknown, and is therefore missing from Lag.
	Unmeasured int `json:"unmeasured,omitempty"`
	// Stray counts the promoted partitions for which the source has records that this cluster lacks.
	Stray int `json:"stray"`
	// Lag is the number of offsets that remain to be copied, out of the Total between the source's starts and ends.
	Lag   int64 `json:"lag"`
	Total int64 `json:"total"`
}

// MirrorTopic is the status of a mirrored topic.
type MirrorTopic struct {
	Name   string `json:"name"`
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"` // why the topic, or its first stopped partition, is stopped
	MirrorCounts
	PromotedAt time.Time `json:"promoted_at,omitzero"`
	FailedOver bool      `json:"failed_over,omitempty"`
	// NotReversed is set for a promoted topic unless a reversal has made the source copy it.
	NotReversed bool `json:"not_reversed,omitempty"`
	// Details has all partitions if they were requested. Otherwise it has those that need attention: the partitions
	// with a reason, an error, a loss, a mark or stray records.
	Details []MirrorPartition `json:"partitions,omitempty"`
}

// MirrorPartition is the status of a mirrored partition. Unknown offsets are -1.
type MirrorPartition struct {
	Partition   int32  `json:"partition"`
	State       string `json:"state"`
	Reason      string `json:"reason,omitempty"` // why it is stopped
	Error       string `json:"error,omitempty"`  // why its last fetch failed; the fetch is retried
	FirstCopy   bool   `json:"first_copy,omitempty"`
	Start       int64  `json:"start"`
	End         int64  `json:"end"`
	SourceStart int64  `json:"source_start"`
	SourceEnd   int64  `json:"source_end"`
	Lag         int64  `json:"lag"`
	// PromotedOffset is the first offset that was not copied, or -1 before the promotion.
	PromotedOffset int64 `json:"promoted_offset"`
	// Lost holds the last offsets that the source deleted before they were copied.
	Lost *OffsetRange `json:"lost,omitempty"`
	// MissedTombstones means that the copy of a compacted partition may have keys that the source has deleted.
	MissedTombstones bool `json:"missed_tombstones,omitempty"`
	// Stray holds the offsets that the source has beyond the promotion.
	Stray *OffsetRange `json:"stray,omitempty"`
}

// OffsetRange is the offsets from From up to, but not including, To.
type OffsetRange struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// The states of a MirrorGroup.
const (
	GroupActive  = "active"  // it has members at the source; stop them before moving it
	GroupWaiting = "waiting" // it has no members at the source, but its last offsets are not all here yet
	GroupReady   = "ready"   // it may move: it has no members at the source, and all its offsets are here
	GroupMoved   = "moved"   // it has members or its own offsets here, so its offsets are no longer copied
)

// MirrorGroup is the status of a consumer group that has offsets for mirrored topics.
type MirrorGroup struct {
	Name   string `json:"name"`
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"` // what it is waiting for, or why a moved group must not start here
	// ActiveAtSource is set if the group has members at the source. For a moved group, it runs in both clusters.
	ActiveAtSource bool `json:"active_at_source,omitempty"`
	Offsets        int  `json:"offsets"` // the number of mirrored partitions for which the source has an offset
	// Topics lists the topics for which the source has offsets. Older brokers omit it.
	Topics []string `json:"topics,omitempty"`
}
