package api

import (
	"context"
	"net/http"
	"net/url"
)

// MirrorCheckRequest describes a mirror that does not exist yet.
type MirrorCheckRequest struct {
	// Name selects the file NAME.properties on the broker. It may be empty if the source needs no credentials.
	Name     string            `json:"name,omitempty"`
	Settings map[string]string `json:"settings"`
}

// MirrorCheck says what a mirror would copy, and what would prevent that.
type MirrorCheck struct {
	ClusterID  string         `json:"source_cluster_id"`
	Brokers    int            `json:"source_brokers"`
	Topics     []CheckedTopic `json:"topics"`
	Partitions int            `json:"partitions"`
	Offsets    int64          `json:"offsets"`
	Bytes      *int64         `json:"bytes"` // the size of one replica of each partition; nil if it is not known
	Groups     int            `json:"groups"`
	ACLs       int            `json:"acls"`
	// Users lists the users of the source that do not exist in this cluster. Their passwords cannot be copied.
	Users    []string       `json:"users_to_create"`
	Findings []CheckFinding `json:"findings"`
}

// CheckedTopic is a topic that a mirror would copy.
type CheckedTopic struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Offsets    int64  `json:"offsets"` // between the start and the end of its partitions
	Bytes      *int64 `json:"bytes"`
}

// CheckFinding is one result of a MirrorCheck.
type CheckFinding struct {
	// Problem is true if the mirror would fail or be incomplete. Otherwise the finding is a warning.
	Problem bool   `json:"problem"`
	Says    string `json:"says"`
	Remedy  string `json:"remedy,omitempty"`
}

// CheckMirror asks a broker to examine the source of a mirror. It changes nothing.
func (c Client) CheckMirror(ctx context.Context, r MirrorCheckRequest) (*MirrorCheck, error) {
	return exchange[MirrorCheck](ctx, c, http.MethodPost, "/v1/mirror-check", MirrorHeader, r)
}

// Verification is the progress or the result of comparing a mirror's partitions with those of its source.
type Verification struct {
	ID     string `json:"id"`
	Broker int32  `json:"broker"` // the broker that runs the comparison
	Done   bool   `json:"done"`

	Partitions int   `json:"partitions"`
	Records    int64 `json:"records"` // equal on both sides, without transaction markers and aborted records
	Bytes      int64 `json:"bytes"`   // read from both sides together
	// Offsets is the number of offsets that both sides have. Compared is the number of those that have been read.
	Offsets  int64 `json:"offsets"`
	Compared int64 `json:"offsets_compared"`
	// NotCopied, Deleted and Open count the offsets that cannot be compared: the mirror has not copied them yet, one
	// side has deleted them, or they follow the first record of an open transaction.
	NotCopied int64 `json:"offsets_not_copied"`
	Deleted   int64 `json:"offsets_deleted"`
	Open      int64 `json:"offsets_after_open_transactions"`

	DifferenceCount int64        `json:"difference_count"`
	Differences     []Difference `json:"differences"` // the first few of each partition
	// Errors says why partitions could not be compared. It lists the first of ErrorCount errors.
	Errors     []string `json:"errors"`
	ErrorCount int      `json:"error_count"`

	// LeftOut and LeftOutKnown are as in Mirror. A comparison of some topics lists only the entries of such topics.
	LeftOut      []MirrorNotice `json:"left_out,omitempty"`
	LeftOutKnown bool           `json:"left_out_known"`
}

// Difference is an offset at which a mirrored partition differs from its source.
type Difference struct {
	Topic     string         `json:"topic"`
	Partition int32          `json:"partition"`
	Offset    int64          `json:"offset"`
	Kind      DifferenceKind `json:"kind"`
}

// DifferenceKind says how a record differs.
type DifferenceKind string

const (
	// RecordChanged means that the key, the value, the headers, the timestamp or the producer differs.
	RecordChanged DifferenceKind = "changed"
	// RecordMissing means that only the source has the record.
	RecordMissing DifferenceKind = "missing"
	// RecordExtra means that only the mirror has the record.
	RecordExtra DifferenceKind = "extra"
	// OutcomeChanged means that the record's transaction is committed on one side and aborted on the other.
	OutcomeChanged DifferenceKind = "transaction"
)

// StartVerification starts to compare the topics of a mirror that match a regular expression, or all of them if it is
// empty. The broker abandons a verification that nobody polls for a minute.
func (c Client) StartVerification(ctx context.Context, mirror, topics string) (*Verification, error) {
	path := "/v1/mirror-verifications?" + url.Values{"mirror": {mirror}, "topics": {topics}}.Encode()
	return fetch[Verification](ctx, c, http.MethodPost, path, MirrorHeader)
}

// PollVerification returns the state of a verification when it is done, or after a second.
func (c Client) PollVerification(ctx context.Context, v *Verification) (*Verification, error) {
	return c.verification(ctx, http.MethodGet, v)
}

// CancelVerification stops a verification, and returns its last state.
func (c Client) CancelVerification(ctx context.Context, v *Verification) (*Verification, error) {
	return c.verification(ctx, http.MethodDelete, v)
}

func (c Client) verification(ctx context.Context, method string, v *Verification) (*Verification, error) {
	if c.Root == "http://"+AnyHost { // The next request of a tunnel may reach another broker.
		c = c.At(v.Broker)
	}
	return fetch[Verification](ctx, c, method, "/v1/mirror-verifications/"+url.PathEscape(v.ID), MirrorHeader)
}

// AllPromoted reports whether a mirror has nothing left to copy, so that CompleteUpTo no longer advances.
func (m *Mirror) AllPromoted() bool {
	return m.State == MirrorPromoted || (m.Partitions > 0 && m.Promoted == m.Partitions)
}

// Measuring reports whether the mirror is reading the source's offsets. Otherwise all lags and totals are those of an
// earlier time.
func (m *Mirror) Measuring() bool {
	return !m.Observed.IsZero() && m.State != MirrorPaused && m.Error == ""
}

// LagKnown reports whether Lag and Total describe the progress of the whole mirror.
func (m *Mirror) LagKnown() bool {
	if !m.Measuring() || m.Unmeasured > 0 {
		return false
	}
	if m.Lag > 0 {
		return true
	}

	// A lag of 0 claims that everything is here. A total of 0 may only mean that no topic could be read, unless a
	// complete round has shown that the source is empty.
	return m.Stopped == 0 && (m.Total > 0 || !m.CompleteUpTo.IsZero())
}

// Unmeasured reports whether a partition is being copied, but the source or its leader here has not reported its end.
// In a first copy, a partition without a leader counts as empty.
func (p *MirrorPartition) Unmeasured() bool {
	if p.State == MirrorStopped || p.State == MirrorPromoted {
		return false
	}
	return p.SourceEnd < 0 || (p.End < 0 && !p.FirstCopy)
}
