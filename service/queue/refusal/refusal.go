// Package refusal defines the errors with which the queue engine refuses a request. Each front end maps their kinds to
// the codes of its own protocol.
package refusal

import (
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
)

// Kind classifies an Error. Brokers send these values to each other, so they must never change.
type Kind uint16

const (
	Isolated    Kind = 320 // this broker is cut off from the cluster; the client must use another broker
	Forbidden   Kind = 403 // the name is reserved, or the request conflicts with an exclusive consumer
	NotFound    Kind = 404 // the queue, exchange or policy does not exist
	Locked      Kind = 405 // another connection or request has exclusive use of the queue
	Invalid     Kind = 406 // an argument is invalid, or a precondition does not hold
	NoVHost     Kind = 530 // the virtual host does not exist
	Unsupported Kind = 540 // this type of queue does not support the operation
	Unavailable Kind = 541 // a leader or the controller does not answer, or storage has failed
)

// Error is the reason why a request was refused. Text is shown to clients. Many texts are the same as RabbitMQ's,
// because clients parse them.
type Error struct {
	Kind Kind `json:"Code"`
	Text string
}

func (e *Error) Error() string { return e.Text }

// Errorf returns an Error with a formatted text.
func Errorf(kind Kind, format string, args ...any) *Error {
	return &Error{Kind: kind, Text: fmt.Sprintf(format, args...)}
}

// ErrIsolated closes a client's connection, so that the client connects to another broker.
var ErrIsolated = Errorf(Isolated, "%v", cluster.ErrIsolated)

func NoQueue(vhost, name string) *Error {
	return Errorf(NotFound, "no queue '%s' in vhost '%s'", name, vhost)
}

func NoExchange(vhost, name string) *Error {
	return Errorf(NotFound, "no exchange '%s' in vhost '%s'", name, vhost)
}

// Of converts an error of the cluster or its metadata into an *Error. It returns nil for nil.
func Of(err error) error {
	if _, ok := errors.AsType[*Error](err); ok || err == nil {
		return err
	}
	if errors.Is(err, cluster.ErrIsolated) {
		return ErrIsolated
	}
	if errors.Is(err, meta.ErrNotFound) {
		return Errorf(NotFound, "%v", err)
	}
	if e, ok := errors.AsType[*meta.Error](err); ok {
		return Errorf(Invalid, "%s", e.Message)
	}
	return Errorf(Unavailable, "%v", err)
}

// BrokerOnly refuses a client's message for a queue to which only brokers may write.
func BrokerOnly(queue string) error {
	return Errorf(Forbidden, "only brokers may write to queue '%s'", queue)
}

// IfReadOnly refuses a message for a topic that a mirror or the schema registry writes. It returns nil for any other
// topic, for nil, and during a promotion, when the message should be retried.
func IfReadOnly(t *meta.Topic) error {
	if t.HoldsRegistry() {
		return Errorf(Forbidden, "%s", t.RegistryRefusal())
	}
	if t == nil || !t.Mirrored() || t.Mirror.Phase == meta.MirrorPromoting {
		return nil
	}
	return Errorf(Forbidden, "topic '%s' is read-only, %s", t.Name, partition.MirrorAdvice(t.Mirror.Name))
}
