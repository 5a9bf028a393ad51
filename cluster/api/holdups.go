package api

import (
	"context"
	"net/url"
)

// Holdups lists what the broker is holding back, by reason. If topic is not empty, the list covers only that topic or
// its queue.
func (c Client) Holdups(ctx context.Context, topic string) (all []Holdups, err error) {
	err = c.Get(ctx, "/v1/holdups?"+url.Values{"topic": {topic}}.Encode(), &all)
	return all, err
}

// MaxHeld limits each list of names in a Holdups.
const MaxHeld = 10

// Holdups describes the queues and clients that are held back for one reason.
type Holdups struct {
	// Reason is no_leader, not_in_sync, disk_full, not_stored, not_forwarded, memory, not_reading, refused or
	// state_full. Later versions may add others.
	Reason  string  `json:"reason"`
	Brokers []int32 `json:"brokers,omitempty"` // empty in the response of one broker
	Seconds int64   `json:"seconds"`           // the longest wait
	// Detail says what takes the memory, for state_full. Over several brokers, it describes one of them.
	Detail string `json:"detail,omitempty"`

	// QueueCount includes the queues that the user may not describe. Over several brokers, it is a lower bound.
	QueueCount  int `json:"queue_count"`
	ClientCount int `json:"client_count"`
	// Queues and Clients have those that have waited longest, in that order.
	Queues  []Held `json:"queues,omitempty"`
	Clients []Held `json:"clients,omitempty"`
}

// Held is a queue, a stream, a topic or a connection that is held back.
type Held struct {
	VHost   string `json:"vhost,omitempty"` // empty for a plain topic and for a connection
	Name    string `json:"name"`
	Seconds int64  `json:"seconds"`
}
