package api

import (
	"context"
	"math"
	"net/http"
	"net/url"
	"strconv"
)

// This file has the routes that a mirror calls in a source that is a Balsa cluster.

// MirrorDefinitions returns what a mirror copies besides topics, groups and ACLs. If the cluster's metadata still has
// the version since, the result has no definitions.
func (c Client) MirrorDefinitions(ctx context.Context, since uint64) (*MirrorDefinitions, error) {
	path := "/v1/mirror-definitions?since=" + strconv.FormatUint(since, 10)
	return fetch[MirrorDefinitions](ctx, c, http.MethodGet, path, "")
}

// MirrorTeamTopics names the topics that belong to teams, which a mirror's user may be unable to list. If the cluster's
// metadata still has the version since, the result has no topics.
func (c Client) MirrorTeamTopics(ctx context.Context, since uint64) (*MirrorTeamTopics, error) {
	path := "/v1/mirror-team-topics?since=" + strconv.FormatUint(since, 10)
	return fetch[MirrorTeamTopics](ctx, c, http.MethodGet, path, "")
}

// MirrorTeamTopics is the response of GET /v1/mirror-team-topics.
type MirrorTeamTopics struct {
	Version uint64   `json:"version"`
	Topics  []string `json:"topics"`
}

// MirrorCopied returns only what the cluster has copied from another one.
func (c Client) MirrorCopied(ctx context.Context, clusterID string) (*MirrorDefinitions, error) {
	query := url.Values{"since": {strconv.FormatUint(math.MaxUint64, 10)}, "copied_from": {clusterID}}
	return fetch[MirrorDefinitions](ctx, c, http.MethodGet, "/v1/mirror-definitions?"+query.Encode(), "")
}

// MirrorCopied identifies the ACLs and definitions that a cluster has copied, even if it has deleted them since.
type MirrorCopied struct {
	Keys [][]byte `json:"keys"`
}

// MirrorDefinitions are the users, quotas, virtual hosts, exchanges, bindings, policies and parameters of a cluster.
type MirrorDefinitions struct {
	Version     uint64             `json:"version"`
	Definitions []MirrorDefinition `json:"definitions"`
	// SigningUsers lists the users that have a secret for RocketMQ clients. The secrets never leave the cluster.
	SigningUsers []string `json:"signing_users,omitempty"`
	// SigningDigests has a digest of each of these secrets, and EndpointTopics lists the topics and queues that have
	// ZeroMQ endpoints. Older versions omit both.
	SigningDigests map[string]string `json:"signing_digests,omitempty"`
	EndpointTopics []string          `json:"endpoint_topics,omitempty"`
	// Exemptions names the settings and super users with which the broker admits requests that no ACL allows. It is nil
	// for older versions.
	Exemptions []string `json:"exemptions,omitzero"`
	// Closed is set if the cluster requires a login. Older versions omit it.
	Closed bool `json:"closed,omitempty"`
	// For Client.MirrorCopied: Copied has the keys of the promoted mirrors, or is nil if there is none. Following has
	// the keys of the mirrors that still copy. Older versions omit Following, or both.
	Copied    *MirrorCopied `json:"copied,omitempty"`
	Following *MirrorCopied `json:"following,omitempty"`
}

// MirrorDefinition is a command of the metadata log that creates one definition.
type MirrorDefinition struct {
	Command []byte `json:"command"`
	Topic   string `json:"topic,omitempty"` // the target of a binding, because topic IDs differ between clusters
}

// ReverseMirror runs one step of a reversal in the former source. It can be repeated.
func (c Client) ReverseMirror(ctx context.Context, r MirrorReversal) (*MirrorReversalResult, error) {
	return exchange[MirrorReversalResult](ctx, c, http.MethodPost, "/v1/mirror-reversal", MirrorHeader, r)
}

// MirrorReversal asks a cluster to close its topics, and to become a mirror of the cluster that sends the request.
type MirrorReversal struct {
	ClusterID       string `json:"cluster_id"`        // of the receiver
	SourceClusterID string `json:"source_cluster_id"` // of the sender
	// Name is the receiver's mirror. If it is empty, the receiver uses a mirror of the sender that it already has, or
	// else creates one called DefaultName.
	Name        string `json:"name,omitempty"`
	DefaultName string `json:"default_name,omitempty"`
	// Settings apply to the mirror in any case. Defaults apply only to a new mirror.
	Settings map[string]*string `json:"settings,omitempty"`
	Defaults map[string]string  `json:"defaults,omitempty"`
	Step     ReversalStep       `json:"step"`
	DryRun   bool               `json:"dry_run,omitempty"`
	Topics   []ReversedTopic    `json:"topics"`
	// Accepted is the sender's mirror.accepted. It is not among Defaults, because an older receiver would refuse it.
	Accepted string `json:"accepted,omitempty"`
	// Tiering is the sender's mirror.tiered.storage.enable, which is a field for the same reason.
	Tiering bool `json:"tiering,omitempty"`
	// TakesOver is set by the versions whose mirrors own the ACLs and definitions after a reversal.
	TakesOver bool `json:"takes_over,omitempty"`
}

// ReversalStep says what a MirrorReversal asks for.
type ReversalStep string

const (
	// ReversalBegin closes the topics. Only this step and ReversalFence create a mirror, or use a promoted one.
	ReversalBegin ReversalStep = "begin"
	// ReversalClose closes further topics, and reports whether all are closed.
	ReversalClose ReversalStep = "close"
	// ReversalFollow starts the copy, after the sender has promoted the topics.
	ReversalFollow ReversalStep = "follow"
	// ReversalFence closes the topics after a failover. It needs no connection in the other direction.
	ReversalFence ReversalStep = "fence"
	// ReversalCancel opens the closed topics again.
	ReversalCancel ReversalStep = "cancel"
)

// ReversedTopic is a topic of a MirrorReversal.
type ReversedTopic struct {
	ID       []byte  `json:"id"`             // in the receiver
	SourceID []byte  `json:"source_id"`      // in the sender
	Ends     []int64 `json:"ends,omitempty"` // for ReversalFollow: where the sender's copy of each partition ended
	// Opened is set if the sender's topic has accepted writes. Older versions show that only by Ends.
	Opened bool `json:"opened,omitempty"`
}

// MirrorReversalResult is the response to a MirrorReversal.
type MirrorReversalResult struct {
	Name string `json:"name"` // of the receiver's mirror
	// Waiting says why partitions are not closed yet. The step is complete if it is empty.
	Waiting []string `json:"waiting,omitempty"`
	// Following lists the topics that the receiver now copies without deleting their records.
	Following []string `json:"following,omitempty"`
}
