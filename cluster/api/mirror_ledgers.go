package api

import (
	"context"
	"net/http"
)

// MirrorLedgers reads the state of the cluster's queues for a standby. The status is 404 if the cluster is too old.
func (c Client) MirrorLedgers(ctx context.Context, r MirrorLedgerRequest) (*MirrorLedgers, error) {
	return exchange[MirrorLedgers](ctx, c, http.MethodPost, "/v1/mirror-ledgers", MirrorHeader, r)
}

// MirrorLedgerRequest selects lasting queues by the names of their topics.
type MirrorLedgerRequest struct {
	// Settings has the mirror's patterns of topics.
	Settings map[string]string `json:"settings,omitempty"`
	// Also adds queues to those of the patterns, and Except removes some. If Only is not empty, no others are wanted.
	Also   []string `json:"also,omitempty"`
	Except []string `json:"except,omitempty"`
	Only   []string `json:"only,omitempty"`
	// Known has the digests of the images that the standby has, by name and partition.
	Known map[string][]uint64 `json:"known,omitempty"`
}

// MirrorLedgers is the response to a MirrorLedgerRequest.
type MirrorLedgers struct {
	Queues []MirrorQueue `json:"queues"`
}

// MirrorQueue has the ledger of each partition of a queue. A ledger is nil if no leader has confirmed it.
type MirrorQueue struct {
	Topic   string          `json:"topic"`
	ID      []byte          `json:"id"`
	Ledgers []*MirrorLedger `json:"ledgers"`
}

// MirrorLedger is the state of one partition of a queue.
type MirrorLedger struct {
	Digest uint64 `json:"digest,omitempty"` // 0 if the partition has never had a message
	// Image is empty if the standby has it, or if the response is full. The standby then asks for the queue again.
	Image     []byte `json:"image,omitempty"`
	Start     int64  `json:"start,omitempty"`  // the lowest offset that is not settled
	Closed    bool   `json:"closed,omitempty"` // a mirror has closed the queue, so that no consumer changes it
	Consumers int    `json:"consumers,omitempty"`
}
