package topology

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// Exchange is a request to declare an exchange.
type Exchange struct {
	VHost, Name, Type string
	// Passive only checks that the exchange exists.
	Passive, Durable, AutoDelete, Internal bool
	Arguments                              fieldtable.Table
	// DryRun ends the declaration after its validation.
	DryRun bool
}

var exchangeTypes = []string{"direct", "fanout", "topic", "headers", meta.HashExchange, meta.RandomExchange}

const alternateExchange = meta.AlternateArgument

// federationUpstream is the type of the internal exchange that RabbitMQ's federation declares at its upstream. It is a
// fanout that also filters by hops, which the link does again.
const federationUpstream = "x-federation-upstream"

// DeclareExchange creates an exchange, or checks that the existing exchange is equivalent. It returns when every broker
// knows the exchange.
func (s *Topology) DeclareExchange(ctx context.Context, x Exchange) error {
	if x.Type == federationUpstream && x.Internal {
		x.Type = "fanout"
	}

	img := s.Node.Image()
	if old := img.Exchange(x.VHost, x.Name); old != nil && (x.Name != "" || x.Passive) {
		return s.redeclareExchange(ctx, old, &x)
	}
	switch {
	case x.Passive:
		return refusal.NoExchange(x.VHost, x.Name)
	case x.Name == "":
		return errDefaultExchange
	case strings.HasPrefix(x.Name, reserved):
		return refusal.Errorf(refusal.Forbidden, "exchange name '%s' contains reserved prefix 'amq.*'", x.Name)
	case !utf8.ValidString(x.Name) || len(x.Name) > meta.MaxQueueName:
		return refusal.Errorf(refusal.Invalid, "the name of an exchange is UTF-8 of up to %d bytes", meta.MaxQueueName)
	case hasLineBreak(x.Name):
		return lineBreakInName("exchange", x.Name)
	}
	if err := x.CheckType(); err != nil {
		return err
	}
	arguments, err := encodeArguments(x.Arguments)
	if err != nil {
		return err
	}
	if value, given := x.Arguments[alternateExchange]; given {
		if _, isText := value.(string); !isText {
			return refusal.Errorf(refusal.Invalid, "invalid arg '%s' for exchange '%s' in vhost '%s'",
				alternateExchange, x.Name, x.VHost)
		}
	}
	command := meta.SetExchange{Name: meta.QueueName{VHost: x.VHost, Name: x.Name}, Exchange: meta.Exchange{
		Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: arguments,
	}}
	if x.DryRun {
		return checkCommand(img, command)
	}

	err = s.propose(ctx, command)
	// Another client has just created the exchange. Wait until this broker's metadata shows it.
	for errors.Is(err, meta.ErrExists) {
		changed := s.Node.Changed()
		if old := s.Node.Image().Exchange(x.VHost, x.Name); old != nil {
			return s.redeclareExchange(ctx, old, &x)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return refusal.Of(err)
}

// redeclareExchange answers the declaration of an existing exchange.
func (s *Topology) redeclareExchange(ctx context.Context, old *meta.Exchange, x *Exchange) error {
	if err := sameExchange(old, x); err != nil {
		return err
	}
	return refusal.Of(s.awaitEffect(ctx, meta.SetExchange{Name: meta.QueueName{VHost: x.VHost, Name: x.Name}}))
}

// CheckType refuses an unknown exchange type, and arguments that are invalid for the type.
func (x *Exchange) CheckType() error {
	kind, all := x.Type, strings.Join(exchangeTypes, ", ")
	if x.Type == router.Delayed {
		kind, _ = x.Arguments[router.DelayedTypeArgument].(string)
		if !slices.Contains(exchangeTypes, kind) {
			return refusal.Errorf(refusal.Invalid, "exchange '%s' of type %s needs the argument %s: one of %s", x.Name,
				x.Type, router.DelayedTypeArgument, all)
		}
	}
	if !slices.Contains(exchangeTypes, kind) {
		return refusal.Errorf(refusal.Invalid, "unknown exchange type '%s': this version has %s, %s", x.Type, all,
			router.Delayed)
	}
	if kind != meta.HashExchange {
		return nil
	}
	if err := router.CheckHashArguments(x.Arguments); err != nil {
		return refusal.Errorf(refusal.Invalid, "exchange '%s' in vhost '%s': %v", x.Name, x.VHost, err)
	}
	return nil
}

var errDefaultExchange = refusal.Errorf(refusal.Forbidden, "operation not permitted on the default exchange")

// encodeArguments encodes arguments as the metadata stores them.
func encodeArguments(t fieldtable.Table) (string, error) {
	if len(t) == 0 {
		return "", nil
	}
	b := fieldtable.Append(nil, t)
	if len(b) > meta.MaxArguments {
		return "", refusal.Errorf(refusal.Invalid, "the arguments have %d bytes, the limit is %d", len(b),
			meta.MaxArguments)
	}
	return string(b), nil
}

func decodeArguments(b string) fieldtable.Table {
	if b == "" {
		return nil
	}
	t, _, _ := fieldtable.Read([]byte(b)) // written by encodeArguments, so it is valid
	return t
}

// sameExchange refuses a declaration that differs from the existing exchange, with RabbitMQ's error texts.
func sameExchange(old *meta.Exchange, x *Exchange) error {
	if x.Passive {
		return nil
	}
	differs := func(arg string, received, current any) error {
		return refusal.Errorf(refusal.Invalid,
			"inequivalent arg '%s' for exchange '%s' in vhost '%s': received %v but current is %v", arg, x.Name, x.VHost, received, current)
	}
	has := decodeArguments(old.Arguments)
	now, asked := options.PlainValue(has[alternateExchange]), options.PlainValue(x.Arguments[alternateExchange])
	nowType, askedType := options.PlainValue(has[router.DelayedTypeArgument]), options.PlainValue(x.Arguments[router.DelayedTypeArgument])
	switch {
	case old.Type != x.Type:
		return differs("type", quoted(x.Type), quoted(old.Type))
	case old.Durable != x.Durable:
		return differs("durable", quoted(x.Durable), quoted(old.Durable))
	case old.AutoDelete != x.AutoDelete:
		return differs("auto_delete", quoted(x.AutoDelete), quoted(old.AutoDelete))
	case old.Internal != x.Internal:
		return differs("internal", quoted(x.Internal), quoted(old.Internal))
	case described(nowType) != described(askedType):
		return differs(router.DelayedTypeArgument, described(askedType), described(nowType))
	case described(now) != described(asked):
		return differs(alternateExchange, described(asked), described(now))
	}
	return nil
}

// DeleteExchange deletes an exchange with its bindings. It succeeds if the exchange does not exist.
func (s *Topology) DeleteExchange(ctx context.Context, vhost, name string, ifUnused bool) error {
	switch {
	case name == "":
		return errDefaultExchange
	case strings.HasPrefix(name, reserved):
		return refusal.Errorf(refusal.Forbidden, "exchange name '%s' contains reserved prefix 'amq.*'", name)
	}
	return s.change(ctx, meta.DeleteExchange{Name: meta.QueueName{VHost: vhost, Name: name}, IfUnused: ifUnused})
}

// Binding routes messages from the exchange Source to a queue, a stream or another exchange.
type Binding struct {
	VHost, Source, Target string
	ToExchange            bool
	Key                   string
	Arguments             fieldtable.Table
	// DryRun ends Bind after its validation.
	DryRun bool
}

// Bind creates a binding unless it exists. It returns when the binding is in effect on every broker (rule Q9). The
// argument `owner` identifies the client's connection, which is needed to bind an exclusive queue.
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
	command := meta.Bind{Source: meta.QueueName{VHost: b.VHost, Name: b.Source}, Binding: binding}
	if targetErr == nil && x.Bindings.Has(&binding) {
		return refusal.Of(s.awaitEffect(ctx, command))
	}
	if err := cmp.Or(router.CheckKey(router.Kind(x), b.Key), router.CheckBinding(router.Kind(x), b.Arguments)); err != nil {
		return refusal.Errorf(refusal.Invalid, "%v", err)
	}
	if targetErr != nil {
		return targetErr
	}
	if t := img.TopicByID(binding.Topic); t.HoldsRegistry() {
		return refusal.IfReadOnly(t)
	}
	if b.DryRun {
		return checkCommand(img, command)
	}
	return s.change(ctx, command)
}

// Unbind removes a binding. It succeeds if the binding does not exist.
func (s *Topology) Unbind(ctx context.Context, b Binding, owner string) error {
	if b.Source == "" || b.ToExchange && b.Target == "" {
		return errDefaultExchange
	}
	if !b.ToExchange && s.Node.Image().Queue(b.VHost, b.Target) == nil {
		return s.awaitNoQueue(ctx, b.VHost, b.Target)
	}
	binding, err := s.binding(b, owner)
	if err != nil {
		return err
	}
	return s.change(ctx, meta.Unbind{Source: meta.QueueName{VHost: b.VHost, Name: b.Source}, Binding: binding})
}

// BindingArguments returns the arguments of each binding that has the source, target and key of b.
func (s *Topology) BindingArguments(b Binding) (list []fieldtable.Table) {
	img, wanted := s.Node.Image(), meta.Binding{Key: b.Key}
	if b.ToExchange {
		wanted.Exchange = b.Target
	} else if t := img.Queue(b.VHost, b.Target); t != nil {
		wanted.Topic = t.ID
	}
	if x := img.Exchange(b.VHost, b.Source); x != nil {
		for found := range x.Bindings.From(&wanted) {
			if found.Exchange != wanted.Exchange || found.Topic != wanted.Topic || found.Key != wanted.Key {
				break
			}
			list = append(list, decodeArguments(found.Arguments))
		}
	}
	return list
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
