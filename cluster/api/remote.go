package api

import (
	"context"
	"net/http"
	"slices"
	"time"
)

// RemoteHeader must be "yes" in a POST or DELETE to /v1/remote.
const RemoteHeader = "X-Balsa-Remote"

// Remote returns the state of the object store as each broker last saw it. It does not wait for the store.
func (c Client) Remote(ctx context.Context) (*RemoteStatus, error) {
	return fetch[RemoteStatus](ctx, c, http.MethodGet, "/v1/remote", "")
}

// CheckRemote makes every broker write an object, read the objects of the other brokers, and delete its own.
func (c Client) CheckRemote(ctx context.Context) (*RemoteCheck, error) {
	return fetch[RemoteCheck](ctx, c, http.MethodPost, "/v1/remote/check", RemoteHeader)
}

// CreateRemoteMarker creates the cluster's marker in a store that lacks it.
func (c Client) CreateRemoteMarker(ctx context.Context) (*RemoteOwner, error) {
	return fetch[RemoteOwner](ctx, c, http.MethodPost, "/v1/remote/marker", RemoteHeader)
}

// RemoteStatus is the response of GET /v1/remote.
type RemoteStatus struct {
	// Location is balsa.remote.url of the responding broker. If it is empty, so are the other fields.
	Location string `json:"location"`
	// Unavailable says why the cluster does not use the store yet.
	Unavailable string         `json:"unavailable,omitempty"`
	Brokers     []RemoteBroker `json:"brokers"` // the live brokers that responded
	// Sweep is the last garbage collection of the present controller, if there was one.
	Sweep *RemoteSweep `json:"sweep,omitempty"`
}

// Works reports whether the cluster uses the store, and no broker reports a failure of it.
func (s *RemoteStatus) Works() bool {
	return s.Unavailable == "" && !slices.ContainsFunc(s.Brokers, func(b RemoteBroker) bool { return b.Cause != "" })
}

// PendingBytes returns the size of the records that wait for upload on all brokers.
func (s *RemoteStatus) PendingBytes() (n int64) {
	for _, b := range s.Brokers {
		n += b.Tiered.PendingBytes
	}
	return n
}

// TieredBytes returns the size of all tiered partitions in the object store.
func (s *RemoteStatus) TieredBytes() (n int64) {
	for _, b := range s.Brokers {
		n += b.Tiered.Bytes
	}
	return n
}

// RemoteBroker is the state of the object store as one broker sees it.
type RemoteBroker struct {
	Broker   int32  `json:"broker"`
	Location string `json:"location"` // empty if the broker has no object store
	// Cause is empty while the store works. Otherwise it is down, slow, full, refused, no_marker or taken_over.
	Cause  string     `json:"cause,omitempty"`
	Error  string     `json:"error,omitempty"`
	Since  time.Time  `json:"since,omitzero"` // when the failure began
	Tiered TierStatus `json:"tiered"`
	// Copied is set by the controller if a copy of the cluster's disks has used the store under the same cluster ID.
	Copied bool `json:"copied,omitempty"`
	// Warning is set if the store is a directory on one of the broker's own file systems.
	Warning string `json:"warning,omitempty"`
}

// TierStatus describes the tiered partitions that one broker leads.
type TierStatus struct {
	Bytes int64 `json:"bytes"` // in the object store
	// PendingBytes is the size of the closed segments that are due for upload.
	PendingBytes int64 `json:"pending_bytes"`
	// PendingSince is since when the partition that has waited longest has had such a segment, without having completed
	// an upload.
	PendingSince time.Time `json:"pending_since,omitzero"`
	// UploadError says why an upload has failed, if one is being retried.
	UploadError string `json:"upload_error,omitempty"`
	// UnreadableCount objects were missing or damaged when they were last read. Unreadable describes the first few.
	UnreadableCount int                `json:"unreadable_count"`
	Unreadable      []UnreadableObject `json:"unreadable,omitempty"`
}

// UnreadableObject is a missing or damaged object with a partition's offsets in [From, To).
type UnreadableObject struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
	Object    string `json:"object"`
	Error     string `json:"error"`
}

// RemoteSweep is the result of a garbage collection of the object store.
type RemoteSweep struct {
	Time           time.Time `json:"time"`
	KeptObjects    int64     `json:"kept_objects"`
	KeptBytes      int64     `json:"kept_bytes"`
	DeletedObjects int64     `json:"deleted_objects"`
	DeletedBytes   int64     `json:"deleted_bytes"`
	// ClaimedBytes is the part of KeptBytes that only other clusters need.
	ClaimedBytes int64 `json:"claimed_bytes"`
	// If Error is set, the sweep did not finish, and no sweep has finished since FailingSince.
	Error        string    `json:"error,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
}

// RemoteCheck is the response of POST /v1/remote/check.
type RemoteCheck struct {
	Location string              `json:"location"`
	OK       bool                `json:"ok"`
	Brokers  []RemoteBrokerCheck `json:"brokers"`
}

// RemoteBrokerCheck is the result of a check on one broker.
type RemoteBrokerCheck struct {
	Broker       int32 `json:"broker"`
	WriteMillis  int64 `json:"write_ms"`
	ReadMillis   int64 `json:"read_ms"`
	DeleteMillis int64 `json:"delete_ms"`
	// Warning is as in RemoteBroker.
	Warning string `json:"warning,omitempty"`
	// Step is the first step that failed: write, read or delete. Cause is as in RemoteBroker, or empty if the store is
	// not the reason.
	Step  string `json:"failed_step,omitempty"`
	Cause string `json:"cause,omitempty"`
	Error string `json:"error,omitempty"`
}

// RemoteOwner says whose objects a cluster manages.
type RemoteOwner struct {
	Location  string   `json:"location"`
	Cluster   string   `json:"cluster"`
	TakenOver []string `json:"taken_over"` // the IDs of the clusters that it has taken over
	// Warning is set if the change was made, but the store failed afterwards. TakenOver is then unknown.
	Warning string `json:"warning,omitempty"`
}
