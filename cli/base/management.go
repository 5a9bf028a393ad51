package base

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

// Refusal is an error that the management API answers with.
type Refusal struct {
	Reason   string   `json:"reason"`
	NotTaken []string `json:"not_taken"` // of an import
	Status   int
}

func (r *Refusal) Error() string { return r.Reason }

// Manage calls the management API. body and out may be nil. It returns the status of the answer.
func (o Operator) Manage(ctx context.Context, method, path string, body, out any) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, OperatorTimeout)
	defer cancel()
	var content io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return 0, err
		}
		content = bytes.NewReader(b)
	}
	request, err := http.NewRequestWithContext(ctx, method, o.root+path, content)
	if err != nil {
		return 0, err
	}
	response, err := o.http.Do(request)
	if errors.Is(err, operations.ErrNoOperator) {
		return 0, operations.ErrNoOperator
	}
	if err != nil {
		return 0, o.unreachable(err)
	}
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(io.LimitReader(response.Body, MaxAnswerBytes))
	if err != nil {
		return 0, Errorf(ExitUnreachable, "%s%s: %w", o.root, path, err)
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		return 0, refusedBy(response.StatusCode, answer)
	}
	if out != nil && response.StatusCode != http.StatusNoContent {
		if err := json.Unmarshal(answer, out); err != nil {
			return 0, fmt.Errorf("%s%s: %w", o.root, path, err)
		}
	}
	return response.StatusCode, nil
}

func refusedBy(status int, answer []byte) error {
	r := &Refusal{Status: status}
	if json.Unmarshal(answer, r) != nil || r.Reason == "" {
		if status == http.StatusNotFound {
			return Errorf(ExitFailed, "the broker does not know this request: it is of a version without queues")
		}
		r.Reason = cmp.Or(strings.TrimSpace(string(answer)), http.StatusText(status))
	}
	if status == http.StatusNotFound {
		return WithCode(ExitNotFound, r)
	}
	return WithCode(codeOfStatus(status), r)
}

// Manage is one call of the management API at --http or --brokers.
func Manage(c *cli.Context, method, path string, body, out any) (status int, err error) {
	err = WithOperator(c, func(o Operator) error {
		status, err = o.Manage(c.Context, method, path, body, out)
		return err
	})
	return status, err
}

// ReplaceNotFound replaces the answer "not found" by what is missing and which command shows what there is.
func ReplaceNotFound(err error, what string) error {
	if r, ok := errors.AsType[*Refusal](err); ok && r.Status == http.StatusNotFound && r.Reason == "Not Found" {
		return Errorf(ExitNotFound, "%s", what)
	}
	return err
}

func NoQueue(c *cli.Context, name string) string {
	return fmt.Sprintf("there is no queue %s in virtual host %s; balsa queue list shows those that exist", name, c.String("vhost"))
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
	NoEffect   []string       `json:"no_effect,omitempty"` // arguments and keys of the policy
	Total      *int64         `json:"messages,omitempty"`
	Ready      *int64         `json:"messages_ready,omitempty"`
	Delayed    *int64         `json:"messages_delayed,omitempty"` // not counted as ready
	Held       *int64         `json:"messages_unacknowledged,omitempty"`
	Consumers  *int64         `json:"consumers,omitempty"`
	Oldest     *int64         `json:"head_message_timestamp,omitempty"` // seconds since 1970
	Clients    []consumerRow  `json:"consumer_details,omitempty"`       // of one queue, not in lists
}

// Waiting counts the messages that no consumer holds.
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
