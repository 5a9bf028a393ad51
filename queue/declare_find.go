package queue

import (
	"errors"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// lookup finds a queue or stream that a connection may use.
func (s *Service) lookup(vhost, name, owner string) (*meta.Topic, error) {
	t := s.node.Image().Queue(vhost, name)
	if t == nil {
		return nil, noQueue(vhost, name)
	}
	return t, mayUse(t, owner)
}

func noQueue(vhost, name string) *wire.Error {
	return wire.Errorf(wire.NotFound, "no queue '%s' in vhost '%s'", name, vhost)
}

func noExchange(vhost, name string) *wire.Error {
	return wire.Errorf(wire.NotFound, "no exchange '%s' in vhost '%s'", name, vhost)
}

// refusal turns an error of the metadata into one for an AMQP client.
func refusal(err error) error {
	if _, ok := errors.AsType[*wire.Error](err); ok || err == nil {
		return err
	}
	if errors.Is(err, cluster.ErrIsolated) {
		return errIsolated
	}
	if errors.Is(err, meta.ErrNotFound) {
		return wire.Errorf(wire.NotFound, "%v", err)
	}
	if e, ok := errors.AsType[*meta.Error](err); ok {
		return wire.Errorf(wire.PreconditionFailed, "%s", e.Message)
	}
	return wire.Errorf(wire.InternalError, "%v", err)
}
