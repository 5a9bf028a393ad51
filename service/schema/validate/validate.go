// Package validate checks that the records which clients publish name registered schemas, if their topic requires it.
// It reads only a record's schema ID or GUID, and never decodes the payload.
//
// A check has two phases, because records are read while scarce decompressors are in use. Check.Add never blocks, and
// notes the schemas that this broker does not know. Check.Wait then asks the registry about them.
package validate

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

// Registry is the part of the schema registry that validation needs. Its methods are called concurrently.
type Registry interface {
	// Known reports whether a schema is certainly registered for a use. It never blocks.
	Known(ref frame.Ref, use frame.Use) bool
	// CheckUse catches up with the registry's topic, for a few seconds at most. An error that does not wrap
	// frame.ErrNotRegistered means that the registry is unavailable.
	CheckUse(ctx context.Context, ref frame.Ref, use frame.Use) error
}

// ErrUnavailable means that records could not be checked. The client may send them again.
var ErrUnavailable = errors.New("schema validation is not possible now")

// Rejection is the error for a record that does not name a registered schema.
type Rejection struct {
	Index  int32 // the record's position among those of its Check
	Reason string
}

func (r *Rejection) Error() string { return r.Reason }

// Validator starts checks, and may be used concurrently. For a nil Validator, the registry is always unavailable.
type Validator struct {
	registry              Registry
	rejected, unavailable prometheus.Counter
}

// New returns a Validator, and registers its metrics.
func New(registry Registry, metrics prometheus.Registerer) *Validator {
	refused := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "balsa_schema_rejected_records_total",
		Help: "Records that schema validation has rejected, with the rest of their batches. The reason is invalid, " +
			"or unavailable if the registry did not respond.",
	}, []string{"reason"})
	metrics.MustRegister(refused)
	return &Validator{registry, refused.WithLabelValues("invalid"), refused.WithLabelValues("unavailable")}
}

// Applies reports whether records that are published to a topic need a Check. It does not allocate.
func Applies(img *meta.Image, t *meta.Topic) bool {
	if t.Schema.Validates() {
		return true
	}
	target := FixedTarget(img, t)
	return target != nil && target.Schema.Validates()
}

// FixedTarget returns the topic to which a queue forwards all its messages, as the queue of a topic's delayed messages
// does. It returns nil for all other topics and queues. The target's rules apply when a message enters the queue, so
// that its publisher receives the error.
func FixedTarget(img *meta.Image, t *meta.Topic) *meta.Topic {
	q := t.Queue
	if !q.Forwards() || q.BrokerOnly || q.Arguments[meta.ForwardExchange] != "" {
		return nil
	}
	name, _ := q.Arguments[meta.ForwardKey].(string)
	return img.Queue(q.VHost, name)
}
