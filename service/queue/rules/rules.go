// Package rules has the rules that a topic sets for every writer. Package gateway applies them to what clients write,
// and package producer to what the broker writes itself. The rules that depend on who writes are in package gateway.
package rules

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// Exemptions is a set of rules that do not apply to one of the broker's own writes. A client has none.
type Exemptions uint8

const (
	// SkipSchemas is for a message that was validated when it was published, or that is being dead-lettered or
	// redriven. An invalid message must be able to reach a dead-letter queue.
	SkipSchemas Exemptions = 1 << iota
	// AsBroker permits a write to a topic that is closed to clients, such as the half queue of a RocketMQ group.
	AsBroker
)

// ErrNoKey is the cause of the refusal of a message that compaction would delete.
var ErrNoKey = errors.New("each message needs a key")

// Writable applies a topic's policy, which does not depend on the message.
func Writable(t *meta.Topic, exempt Exemptions) error {
	switch {
	case exempt&AsBroker != 0:
	case t.Internal:
		return refusal.BrokerOnly(t.Name)
	case t.Queue.RefusesClients():
		return refusal.BrokerOnly(t.Queue.Name)
	}
	return refusal.IfReadOnly(t)
}

// Scope is what the rules depend on, apart from the topic.
type Scope struct {
	Image   *meta.Image
	Config  *config.Broker
	Schemas *validate.Validator // nil: the registry is unavailable
	Exempt  Exemptions
}

// Records checks records that are accepted or refused together: call Begin, then Add for each record, then Wait. One
// goroutine can reuse the value, and then allocates nothing.
type Records struct {
	// compacted is valid for as long as topic and config, which are immutable, stay the same.
	topic     *meta.Topic
	config    *config.Broker
	compacted bool

	validates bool
	schemas   *validate.Check // large, so allocated on first use
	keyless   bool
	deadline  time.Time // zero if there is none
}

// Begin starts a check for a topic.
func (r *Records) Begin(in Scope, t *meta.Topic) {
	if t != r.topic || in.Config != r.config {
		r.topic = t
		r.config = in.Config
		r.compacted = !t.HasLedger() && config.Compacts(t.Configs, in.Config)
	}
	r.keyless = false
	r.deadline = time.Time{}

	r.validates = in.Exempt&SkipSchemas == 0 && validate.Applies(in.Image, t)
	if !r.validates {
		return
	}
	if r.schemas == nil {
		r.schemas = new(validate.Check)
	}
	*r.schemas = in.Schemas.Begin(in.Image, t)
}

// Apply reports whether the topic has any rule for records. If not, the caller need not decode them.
func (r *Records) Apply() bool { return r.compacted || r.validates }

// Add adds a record, whose key is nil if it has none. It does not block.
func (r *Records) Add(parts *validate.Record) {
	r.keyless = r.keyless || parts.Key == nil
	if r.validates {
		r.schemas.Add(parts)
	}
}

// AddMessage adds the record that a target would store for a message.
func (r *Records) AddMessage(to *router.Target, m *message.Message) {
	if !r.validates {
		r.keyless = r.keyless || !to.Keyed
		return
	}
	parts := m.SchemaParts()
	if to.Keyed {
		parts.Key = []byte(to.Key)
	}
	r.Add(&parts)
}

// Wait ends the check, and returns nil or a *refusal.Error. It blocks only for schemas that this broker does not know.
func (r *Records) Wait(ctx context.Context) error {
	if r.compacted && r.keyless {
		return refusal.Wrap(refusal.Invalid, fmt.Errorf("the topic '%s' is compacted, so %w", r.topic.Name, ErrNoKey))
	}
	if !r.validates {
		return nil
	}

	if !r.deadline.IsZero() && !r.schemas.Passed() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, r.deadline)
		defer cancel()
	}
	switch err := r.schemas.Wait(ctx); {
	case err == nil:
		return nil
	case errors.Is(err, validate.ErrUnavailable):
		return refusal.Wrap(refusal.Unavailable, err)
	default:
		return refusal.Wrap(refusal.Invalid, err)
	}
}
