package queue

import (
	"errors"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// lookup finds a queue or stream that a connection may use.
func (s *Service) lookup(vhost, name, owner string) (*meta.Topic, error) {
	t := s.node.Image().Queue(vhost, name)
	if t == nil {
		return nil, noQueue(vhost, name)
	}
	return t, mayUse(t, owner)
}

func noQueue(vhost, name string) *refusal.Error {
	return refusal.Errorf(refusal.NotFound, "no queue '%s' in vhost '%s'", name, vhost)
}

func noExchange(vhost, name string) *refusal.Error {
	return refusal.Errorf(refusal.NotFound, "no exchange '%s' in vhost '%s'", name, vhost)
}

// clientError turns an error of the metadata into one for an AMQP client.
func clientError(err error) error {
	if _, ok := errors.AsType[*refusal.Error](err); ok || err == nil {
		return err
	}
	if errors.Is(err, cluster.ErrIsolated) {
		return errIsolated
	}
	if errors.Is(err, meta.ErrNotFound) {
		return refusal.Errorf(refusal.NotFound, "%v", err)
	}
	if e, ok := errors.AsType[*meta.Error](err); ok {
		return refusal.Errorf(refusal.Invalid, "%s", e.Message)
	}
	return refusal.Errorf(refusal.Unavailable, "%v", err)
}
