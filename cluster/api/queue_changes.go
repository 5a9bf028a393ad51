package api

import (
	"context"
	"net/http"
	"time"
)

// GrowRequest asks to add partitions to a queue or stream.
type GrowRequest struct {
	Partitions int32 `json:"partitions"` // the new total
	DryRun     bool  `json:"dry_run,omitempty"`
}

// GrowQueue adds partitions to a queue or stream. It succeeds if the queue has that number already.
func (c Client) GrowQueue(ctx context.Context, vhost, queue string, r GrowRequest) error {
	_, err := c.put(ctx, Path("queues", vhost, queue, "partitions"), r)
	return err
}

// RewindRequest asks a queue to deliver the messages again that it has stored since a time.
type RewindRequest struct {
	Since  time.Time `json:"since"`
	DryRun bool      `json:"dry_run,omitempty"`
}

// RewindResult describes what a rewind did, or would do in a dry run.
type RewindResult struct {
	// Messages counts the settled records that become ready. It includes those that the queue will skip again, such as
	// duplicates and the markers of transactions.
	Messages int64     `json:"messages"`
	First    time.Time `json:"first,omitzero"` // when the first of them was stored
	// Truncated is set if retention or a purge may have removed messages that were stored since the requested time.
	Truncated bool `json:"truncated"`
}

// RewindQueue makes a queue deliver its retained messages again.
func (c Client) RewindQueue(ctx context.Context, vhost, queue string, r RewindRequest) (*RewindResult, error) {
	return exchange[RewindResult](ctx, c, http.MethodPost, Path("queues", vhost, queue, "rewind"), "", r)
}
