package api

import (
	"context"
	"net/http"
	"strings"
)

// MoveSelection says what a move takes from its source. The zero value selects everything.
type MoveSelection struct {
	FromVHost string `json:"from_vhost,omitempty"`
	IntoVHost string `json:"into_vhost,omitempty"` // needs FromVHost
	// Queues and ExcludeQueues are regular expressions for whole names, separated by commas.
	Queues        string `json:"queues,omitempty"`
	ExcludeQueues string `json:"exclude_queues,omitempty"`
}

// NewMove asks to move the queues of a RabbitMQ into this cluster.
type NewMove struct {
	// From has the AMQP URIs of the source's nodes, and Management the URLs of its management API. The latter default
	// to RabbitMQ's ports on the same hosts. Both are separated by commas.
	From       string `json:"from"`
	Management string `json:"management,omitempty"`
	MoveSelection
	// Consent accepts the changes that MoveReport.Changes lists.
	Consent bool `json:"consent,omitempty"`
}

// IsMoveSource reports whether the source of a mirror is an AMQP broker.
func IsMoveSource(from string) bool {
	from = strings.TrimSpace(from)
	return strings.HasPrefix(from, "amqp://") || strings.HasPrefix(from, "amqps://")
}

// MoveReport says what the creation of a move did, or would do.
type MoveReport struct {
	Source   string `json:"source"` // its product, version and cluster name
	Queues   int    `json:"queues"` // the queues and streams that are moved
	Messages int64  `json:"messages"`

	NotTaken []string `json:"not_taken"` // the definitions that cannot be carried over
	Notes    []string `json:"notes"`     // what is omitted on purpose, or behaves differently
	Changes  []string `json:"changes"`   // the changes of existing users and queues, which need consent
}

// The states of a move.
const (
	MoveMoving   = "moving"
	MovePaused   = "paused"
	MoveBack     = "moving back"
	MoveComplete = "complete" // nothing remains at the end that is being emptied
)

// The states of a moved queue, besides those of its link other than LinkRunning.
const (
	QueueMoving   = "moving"
	QueueWaiting  = "waiting" // its consumers are still at the source
	QueueMoved    = "moved"
	QueueNotMoved = "not moved" // it has no link
)

// Move is the status of a move.
type Move struct {
	Name   string `json:"name"`
	State  string `json:"state"`
	Source string `json:"source"` // without the login
	MoveSelection
	Back bool `json:"back"`

	QueueCount int   `json:"queue_count"`
	Failing    int   `json:"failing"` // the links that are neither running nor paused
	Moved      int64 `json:"moved"`   // the sum of Link.Moved

	// The list of moves lacks the fields below, which need the source's answers.

	// Left counts the messages that are known to remain. Waiting says why the move is not complete.
	Left    int64    `json:"left"`
	Waiting []string `json:"waiting,omitempty"`
	// Error is set if the source's management API does not answer.
	Error   string       `json:"error,omitempty"`
	Queues  []MoveQueue  `json:"queues,omitempty"`
	Clients []MoveClient `json:"clients,omitempty"`
}

// MoveQueue is a queue of the source.
type MoveQueue struct {
	VHost  string `json:"vhost"` // at the source
	Name   string `json:"name"`
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	Moved  int64  `json:"moved"`
	Left   *int64 `json:"left,omitempty"` // nil if it is unknown
	// Arriving is the rate at which messages are published to it at the source, per second.
	Arriving  float64  `json:"arriving"`
	Consumers []string `json:"consumers,omitempty"` // the clients that consume it at the source
}

// MoveClient is a connection to the source.
type MoveClient struct {
	VHost     string `json:"vhost"`
	Name      string `json:"name"` // its user, address and own name
	Published int64  `json:"published"`
	Consumers int    `json:"consumers"`
}

// MoveBackAction reverses a move. The other actions of ControlMove are PauseLinks and ResumeLinks.
const MoveBackAction = "back"

// Moves lists the moves of the client's home.
func (c Client) Moves(ctx context.Context) ([]Move, error) { return get[[]Move](ctx, c, Path("moves")) }

// Move returns the status of a move, for which the broker asks the source.
func (c Client) Move(ctx context.Context, name string) (*Move, error) {
	return get[*Move](ctx, c, Path("moves", name))
}

// CheckMove returns what CreateMove would do. It changes nothing.
func (c Client) CheckMove(ctx context.Context, name string, m NewMove) (*MoveReport, error) {
	return exchange[MoveReport](ctx, c, http.MethodPost, Path("moves", name, "check"), "", m)
}

// CreateMove imports the definitions of the source, and starts to move its messages. It replaces a move of that name.
func (c Client) CreateMove(ctx context.Context, name string, m NewMove) (*MoveReport, error) {
	return exchange[MoveReport](ctx, c, http.MethodPut, Path("moves", name), "", m)
}

// ControlMove pauses, resumes or reverses a move.
func (c Client) ControlMove(ctx context.Context, name, action string) error {
	_, err := c.Do(ctx, http.MethodPost, Path("moves", name, action), nil, nil)
	return err
}

// DeleteMove ends a move. The queues stay at both ends.
func (c Client) DeleteMove(ctx context.Context, name string) error {
	return c.delete(ctx, Path("moves", name))
}
