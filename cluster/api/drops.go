package api

import "context"

// Drops lists what the broker has dropped since its start, the most recent first. For each reason, it has up to
// MaxDropped of the objects that the user may describe.
func (c Client) Drops(ctx context.Context) (all []Dropped, err error) {
	err = c.Get(ctx, "/v1/drops", &all)
	return all, err
}

// MaxDropped limits the entries for one reason in the result of Drops.
const MaxDropped = 10

// Dropped counts the messages that a queue, topic or exchange has dropped for one reason.
type Dropped struct {
	Kind  string `json:"kind"`            // queue, topic or exchange
	VHost string `json:"vhost,omitempty"` // empty for a topic
	Name  string `json:"name"`
	// Reason is a label of the metric balsa_dropped_messages_total. Later versions may add others.
	Reason   string `json:"reason"`
	Messages int64  `json:"messages"`
	Seconds  int64  `json:"seconds"` // since the last drop
}
