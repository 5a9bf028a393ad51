package topology

import (
	"cmp"
	"context"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/options"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/router"
)

// Binding routes messages from the exchange Source to a queue, a stream or another exchange.
type Binding struct {
	VHost, Source, Target string
	ToExchange            bool
	Key                   string
	Arguments             fieldtable.Table
}

// Bind creates a binding unless it exists. It returns when every broker routes by it (rule Q9). owner is the client's
// connection, which is needed to bind an exclusive queue.
func (s *Topology) Bind(ctx context.Context, b Binding, owner string) error {
	img := s.Node.Image()
	x := img.Exchange(b.VHost, b.Source)
	switch {
	case x == nil:
		return refusal.NoExchange(b.VHost, b.Source)
	case b.Source == "" || b.ToExchange && b.Target == "":
		return errDefaultExchange
	case b.ToExchange && img.Exchange(b.VHost, b.Target) == nil:
		return refusal.NoExchange(b.VHost, b.Target)
	}
	// Applications repeat their bindings at every start. An existing binding is not validated again, because the rules
	// may have become stricter.
	binding, targetErr := s.binding(b, owner)
	if targetErr == nil && x.Bindings.Has(&binding) {
		return refusal.Of(s.Node.Everywhere(ctx))
	}
	if err := cmp.Or(router.CheckKey(router.Kind(x), b.Key), router.CheckBinding(router.Kind(x), b.Arguments)); err != nil {
		return refusal.Errorf(refusal.Invalid, "%v", err)
	}
	if router.Filters(b.Arguments) {
		if err := options.CheckFilterLevel(s.Node.Image()); err != nil {
			return err
		}
	}
	if targetErr != nil {
		return targetErr
	}
	return s.change(ctx, meta.Bind{Source: meta.QueueName{VHost: b.VHost, Name: b.Source}, Binding: binding})
}

// Unbind removes a binding. It succeeds if the binding does not exist.
func (s *Topology) Unbind(ctx context.Context, b Binding, owner string) error {
	if b.Source == "" || b.ToExchange && b.Target == "" {
		return errDefaultExchange
	}
	if !b.ToExchange && s.Node.Image().Queue(b.VHost, b.Target) == nil {
		return nil
	}
	binding, err := s.binding(b, owner)
	if err != nil {
		return err
	}
	return s.change(ctx, meta.Unbind{Source: meta.QueueName{VHost: b.VHost, Name: b.Source}, Binding: binding})
}

// binding converts b to the form in which the metadata stores it.
func (s *Topology) binding(b Binding, owner string) (meta.Binding, error) {
	arguments, err := encodeArguments(b.Arguments)
	if err != nil {
		return meta.Binding{}, err
	}
	if b.ToExchange {
		return meta.Binding{Exchange: b.Target, Key: b.Key, Arguments: arguments}, nil
	}
	topic, err := Lookup(s.Node.Image(), b.VHost, b.Target, owner)
	if err != nil {
		return meta.Binding{}, err
	}
	return meta.Binding{Topic: topic.ID, Key: b.Key, Arguments: arguments}, nil
}
