package base

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

func NoQueue(c *cli.Context, name string) string {
	return fmt.Sprintf("there is no queue %s in virtual host %s; balsa queue list shows those that exist",
		name, c.String("vhost"))
}

// QueueRow is a queue as the management API describes it. Streams have no counts.
type QueueRow struct {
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
	NoEffect   []string       `json:"no_effect,omitempty"` // arguments and policy keys
	Total      *int64         `json:"messages,omitempty"`
	Ready      *int64         `json:"messages_ready,omitempty"`
	Delayed    *int64         `json:"messages_delayed,omitempty"` // not counted as ready
	Held       *int64         `json:"messages_unacknowledged,omitempty"`
	Consumers  *int64         `json:"consumers,omitempty"`
	Oldest     *int64         `json:"head_message_timestamp,omitempty"` // Unix time in seconds
	Clients    []consumerRow  `json:"consumer_details,omitempty"`       // omitted in lists
}

// Waiting returns the number of ready and delayed messages.
func (q *QueueRow) Waiting() int64 { return OrZero(q.Ready) + OrZero(q.Delayed) }

// consumerRow is a consumer as the management API describes it.
type consumerRow struct {
	Tag      string `json:"consumer_tag"`
	Prefetch int    `json:"prefetch_count"`
	Held     int    `json:"messages_unacknowledged"`
	Channel  struct {
		Connection string `json:"connection_name"`
	} `json:"channel_details"`
}

func OrZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}
