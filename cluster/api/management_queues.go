package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
)

// Queue is a queue as the management API describes it. Streams have no counts.
type Queue struct {
	Name       string         `json:"name"`
	VHost      string         `json:"vhost"`
	Type       string         `json:"type"`
	Topic      string         `json:"topic"`
	Partitions int            `json:"partitions"`
	State      string         `json:"state"`
	Leader     string         `json:"leader"`
	Members    []string       `json:"members"`
	Online     []string       `json:"online"`
	Durable    bool           `json:"durable"`
	AutoDelete bool           `json:"auto_delete"`
	Exclusive  bool           `json:"exclusive"`
	Arguments  map[string]any `json:"arguments"`
	Policy     *string        `json:"policy"`
	NoEffect   []string       `json:"no_effect,omitempty"` // the arguments and policy keys that have no effect
	Total      *int64         `json:"messages,omitempty"`
	Ready      *int64         `json:"messages_ready,omitempty"`
	Delayed    *int64         `json:"messages_delayed,omitempty"` // not counted as ready
	Held       *int64         `json:"messages_unacknowledged,omitempty"`
	Consumers  *int64         `json:"consumers,omitempty"`
	Oldest     *int64         `json:"head_message_timestamp,omitempty"` // Unix time in seconds
	Clients    []Consumer     `json:"consumer_details,omitempty"`       // not set in a list of queues

	// Declared is false for a plain topic. It is not set in a list of queues, or by older brokers.
	Declared *bool `json:"declared,omitempty"`
	// TopicID tells the queue from an earlier one of the same name. Like Declared, it is not set in a list.
	TopicID string `json:"topic_id,omitempty"`
	// OperatorPolicy names the operator policy that bounds the queue, if there is one.
	OperatorPolicy string `json:"operator_policy,omitempty"`
	// Paused is set while the deliveries are suspended.
	Paused bool `json:"paused,omitempty"`
	// Mirror names the mirror that keeps the queue read-only.
	Mirror string `json:"mirror,omitempty"`
	// Stalled is why a message that is being dead-lettered or forwarded has to wait.
	Stalled string `json:"stalled,omitempty"`
	// Dropped counts the messages that were dropped since the brokers started, by reason. It is not set in a list.
	Dropped map[string]int64 `json:"messages_dropped,omitempty"`
}

// Waiting returns the number of ready and delayed messages.
func (q *Queue) Waiting() (n int64) {
	for _, count := range []*int64{q.Ready, q.Delayed} {
		if count != nil {
			n += *count
		}
	}
	return n
}

// StateText returns State, or why a running queue delivers nothing.
func (q *Queue) StateText() string {
	switch {
	case q.State != "running":
	case q.Mirror != "":
		return "mirrored"
	case q.Paused:
		return "paused"
	}
	return q.State
}

// PolicyName returns the name of the queue's policy, or "" if it has none.
func (q *Queue) PolicyName() string {
	if q.Policy == nil {
		return ""
	}
	return *q.Policy
}

// Consumer is a consumer as the management API describes it.
type Consumer struct {
	Tag      string `json:"consumer_tag"`
	Prefetch int    `json:"prefetch_count"`
	Held     int    `json:"messages_unacknowledged"`
	Channel  struct {
		Connection string `json:"connection_name"`              // both addresses
		Name       string `json:"user_provided_name,omitempty"` // the name that the client has given its connection
		Node       string `json:"node,omitempty"`               // balsa@ID
	} `json:"channel_details"`
}

// Queues lists the queues and streams of a virtual host. Only the fields in the comma-separated columns are set.
func (c Client) Queues(ctx context.Context, vhost, columns string) ([]Queue, error) {
	return get[[]Queue](ctx, c, Path("queues", vhost)+"?columns="+columns)
}

// Queue returns a queue or a stream with its consumers.
func (c Client) Queue(ctx context.Context, vhost, name string) (Queue, error) {
	return get[Queue](ctx, c, Path("queues", vhost, name))
}

// DeclareQueue creates a queue unless it exists. The broker refuses a declaration that differs from the existing one.
func (c Client) DeclareQueue(ctx context.Context, vhost string, d Declaration) (created bool, err error) {
	return c.put(ctx, Path("queues", vhost, d.Name), d)
}

// DeleteQueue deletes a queue and returns the number of its messages. The number is nil for a stream, and if the broker
// runs an older version.
func (c Client) DeleteQueue(ctx context.Context, vhost, name string, only Conditions) (*int64, error) {
	return c.removeMessages(ctx, Path("queues", vhost, name)+"?count=true&"+only.query())
}

// PurgeQueue removes the ready and delayed messages, and returns their number as DeleteQueue does.
func (c Client) PurgeQueue(ctx context.Context, vhost, name string) (*int64, error) {
	return c.removeMessages(ctx, Path("queues", vhost, name, "contents")+"?count=true")
}

// PauseQueue suspends or resumes the deliveries of a queue.
func (c Client) PauseQueue(ctx context.Context, vhost, name string, paused bool) error {
	path := Path("queues", vhost, name, "pause")
	if !paused {
		return c.delete(ctx, path)
	}
	_, err := c.put(ctx, path, nil)
	return err
}

func (c Client) removeMessages(ctx context.Context, path string) (*int64, error) {
	var removed struct{ Messages *int64 }
	_, err := c.Do(ctx, http.MethodDelete, path, nil, &removed)
	return removed.Messages, err
}

// CancelDelayed removes delayed messages and returns their number. The query has message-id, or offset and partition.
func (c Client) CancelDelayed(ctx context.Context, vhost, queue string, query url.Values) (int64, error) {
	var answer struct{ Cancelled int64 }
	_, err := c.Do(ctx, http.MethodDelete, Path("queues", vhost, queue, "delayed")+"?"+query.Encode(), nil, &answer)
	return answer.Cancelled, err
}

// Peeked is a message that waits in a queue.
type Peeked struct {
	Offset     int64  `json:"offset"`
	Exchange   string `json:"exchange"`
	RoutingKey string `json:"routing_key"`
	Properties []byte `json:"properties"` // in AMQP's encoding
	Body       []byte `json:"body"`
}

// Peek returns up to count messages that a queue delivers next.
func (c Client) Peek(ctx context.Context, vhost, queue string, count int) ([]Peeked, error) {
	return get[[]Peeked](ctx, c, Path("queues", vhost, queue, "peek")+"?count="+strconv.Itoa(count))
}
