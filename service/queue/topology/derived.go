package topology

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// Ensure returns a derived queue (such as a %DLQ% queue), declaring it if necessary. Concurrent calls for the same
// queue share one declaration.
func (s *Topology) Ensure(vhost, name string, arguments fieldtable.Table) (*meta.Topic, error) {
	return s.ensure(Declare{VHost: vhost, Name: name, Durable: true, Arguments: arguments, byBroker: true})
}

// EnsureBrokerOnly is like Ensure for a queue to which only brokers may write. It fails if a client has declared a
// different queue with that name. The arguments must be strings, booleans or int64 values.
func (s *Topology) EnsureBrokerOnly(vhost, name string, arguments map[string]any) (*meta.Topic, error) {
	t, err := s.ensure(Declare{
		VHost: vhost, Name: name, Durable: true, Arguments: arguments, byBroker: true, brokerOnly: true,
	})
	if err != nil {
		return nil, err
	}
	if q := t.Queue; !t.HasLedger() || !q.BrokerOnly || !q.Durable || q.Exclusive || q.AutoDelete ||
		!maps.Equal(q.Arguments, arguments) {
		return nil, refusal.Errorf(refusal.Invalid,
			"the broker needs the name '%s', but a different queue has it: delete that queue", name)
	}
	return t, nil
}

func (s *Topology) ensure(d Declare) (*meta.Topic, error) {
	vhost, name := d.VHost, d.Name
	if t := s.Node.Image().Queue(vhost, name); t != nil {
		return t, nil
	}
	_, err, _ := s.declaring.Do(vhost+"\x00"+name, func() (any, error) {
		ctx, cancel := context.WithTimeout(s.Ctx, 2*brokerWait)
		defer cancel()
		return s.DeclareQueue(ctx, d)
	})
	if t := s.Node.Image().Queue(vhost, name); t != nil {
		return t, nil
	}
	if err == nil {
		err = refusal.NoQueue(vhost, name) // the queue was deleted right after its declaration
	}
	return nil, err
}

// delayQueue returns the queue in which the delayed messages of a stream or topic wait.
func (s *Topology) delayQueue(vhost string, stream *meta.Topic) (*meta.Topic, error) {
	target := NameIn(vhost, stream)
	arguments := map[string]any{meta.ForwardExchange: "", meta.ForwardKey: target}
	t, err := s.Ensure(vhost, options.DerivedName(options.DelayPrefix, target), arguments)
	if err != nil {
		return nil, err
	}
	// A client may have declared a queue of this name that forwards elsewhere.
	if !t.HasLedger() || !t.Queue.Durable || t.Queue.Exclusive || !reflect.DeepEqual(t.Queue.Arguments, arguments) {
		return nil, refusal.Errorf(refusal.Invalid,
			"queue '%s' is needed for the delayed messages of '%s', but has other arguments: delete it", t.Queue.Name, target)
	}
	return t, nil
}

// RedirectDelayed replaces each stream or topic among the targets of a delayed message by its %DELAY% queue.
func (s *Topology) RedirectDelayed(vhost string, to []router.Target) (err error) {
	for i := range to {
		if to[i].Topic.HasLedger() {
			continue
		}
		if to[i].Topic, err = s.delayQueue(vhost, to[i].Topic); err != nil {
			return err
		}
	}
	return nil
}

// Origin returns the name of the queue, stream or topic that a derived queue belongs to: "orders" for "%DLQ%orders" and
// for "%DELAY%orders". It returns false for any other name. Neither the derived queue nor its origin has to exist.
func Origin(img *meta.Image, vhost, name string) (origin string, ok bool) {
	prefixes := meta.DerivedPrefixes
	at := slices.IndexFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	if at < 0 || name == prefixes[at] {
		return "", false
	}
	prefix := prefixes[at]
	origin = name[len(prefix):]
	kept, truncated := options.Truncated(name)
	if !truncated {
		return origin, true
	}
	kept = kept[len(prefix):]
	for t := range img.Topics() {
		if whole := NameIn(vhost, t); strings.HasPrefix(whole, kept) && options.DerivedName(prefix, whole) == name {
			return whole, true
		}
	}
	return origin, true
}
