package api

import (
	"context"
	"net/http"
	"slices"
)

// RedriveRequest selects dead-lettered messages. The zero value moves all of them back to their original queues.
type RedriveRequest struct {
	Count      *int64   `json:"count,omitempty"`
	MessageIDs []string `json:"message_ids,omitzero"`
	Where      string   `json:"where"`
	To         string   `json:"to"`
	DryRun     bool     `json:"dry_run"`
	Cursor     string   `json:"cursor,omitempty"`
}

// Redrive moves messages out of a dead-letter queue until the request runs out of time.
func (c Client) Redrive(ctx context.Context, vhost, queue string, r RedriveRequest) (*RedriveResult, error) {
	return exchange[RedriveResult](ctx, c, http.MethodPost, Path("queues", vhost, queue, "redrive"), "", r)
}

// RedriveResult describes what one redrive request did, or would do in a dry run.
type RedriveResult struct {
	Moved   int64            `json:"moved"`
	Targets map[string]int64 `json:"targets"` // the number of moved messages per target queue
	Left    []Left           `json:"left"`
	// Doubled counts messages that may have been duplicated. They were copied to the target, but were no longer ready
	// in the dead-letter queue when the redrive tried to remove them. A consumer of the dead-letter queue may have
	// received them too.
	Doubled int64 `json:"doubled"`
	// Cursor is set if the request ran out of time. A request with this cursor continues the redrive.
	Cursor string `json:"cursor,omitempty"`
}

// Left counts messages that matched a redrive's selection but stayed in the dead-letter queue, for one target and
// reason.
type Left struct {
	Target string `json:"target"` // empty if the messages have no target, or if there are too many targets to list
	Reason string `json:"reason"`
	Count  int64  `json:"count"`
}

// The values of Left.Reason.
const (
	LeftNoOrigin  = "no_origin"      // the message was not dead-lettered from another queue
	LeftNoQueue   = "no_queue"       // the target does not exist
	LeftNoTopic   = "no_topic"       // the topic of a RocketMQ half message was deleted
	LeftForbidden = "access_refused" // the client may not write to the target
	LeftNoKey     = "no_key"         // the target is compacted, and the message has no key
	LeftRefused   = "refused"        // the target is full, the message is too large, or the target accepts only half messages
)

// maxLeft limits how many targets RedriveResult.Left lists by name.
const maxLeft = 100

// Leave adds l to r.Left, merging it with an entry that has the same target and reason.
func (r *RedriveResult) Leave(l Left) {
	if len(r.Left) >= maxLeft && !slices.ContainsFunc(r.Left, l.sameCause) {
		l.Target = ""
	}
	if i := slices.IndexFunc(r.Left, l.sameCause); i >= 0 {
		r.Left[i].Count += l.Count
	} else {
		r.Left = append(r.Left, l)
	}
}

func (l Left) sameCause(other Left) bool { return l.Target == other.Target && l.Reason == other.Reason }

// TraceEvent is one event in the history of a message. docs/queue-messages.md lists the events and their reasons.
type TraceEvent struct {
	Time     int64          `json:"time"` // Unix milliseconds
	What     string         `json:"event"`
	Reason   string         `json:"reason,omitempty"`
	Consumer *TraceConsumer `json:"consumer,omitempty"` // the consumer that received the message
	Delivery uint32         `json:"delivery,omitempty"` // which delivery of the message this is, counting from 1
	Failures uint32         `json:"failures,omitempty"` // failed deliveries so far
	Until    int64          `json:"until,omitempty"`    // the end of a delay, in Unix milliseconds
	Question int64          `json:"question,omitempty"` // which status check of a half message this is, counting from 1
	Offset   int64          `json:"offset,omitempty"`   // the offset of the copy that replaced the message
}

// TraceConsumer identifies a consumer in a trace. ConsumerInfo is empty if the consumer's broker does not respond or no
// longer remembers the consumer.
type TraceConsumer struct {
	Broker  int32  `json:"broker"`
	Session uint64 `json:"session,string"`
	ID      uint64 `json:"id"`
	ConsumerInfo
}

// ConsumerInfo describes the client behind a consumer.
type ConsumerInfo struct {
	Tag        string `json:"consumer_tag,omitempty"`
	Get        bool   `json:"get,omitempty"`        // the delivery was a basic.get
	Connection string `json:"connection,omitempty"` // the addresses of both ends
	Label      string `json:"connection_name,omitempty"`
	User       string `json:"user,omitempty"`
}
