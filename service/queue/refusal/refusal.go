// Package refusal defines the errors with which the gateway and the queue engine refuse a request. Their kinds are a
// closed list, which each front end maps to the codes of its own protocol.
package refusal

import (
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/lease"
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

// These kinds arise on the client's own broker. They are never sent to another one, which may not know them.
const (
	Denied      Kind = 1001 + iota // the client lacks a permission
	ReadOnly                       // a mirror writes the topic
	BrokersOnly                    // only brokers write the topic
	TooLarge                       // the message exceeds the topic's size limit
	Full                           // the queue is at one of its limits
	Throttled                      // the client is over a quota, and its protocol cannot wait for long enough
	Uncertain                      // the message may have been stored; see safety rule 27
)

// Kinds lists all kinds. Each front end has a test that its table covers them.
func Kinds() []Kind {
	return []Kind{
		Isolated, Forbidden, NotFound, Locked, Invalid, NoVHost, Unsupported, Unavailable,
		Denied, ReadOnly, BrokersOnly, TooLarge, Full, Throttled, Uncertain,
	}
}

// KindOf returns the kind of a refusal. It returns 0 for nil and for other errors, such as that of an interrupted wait.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return 0
}

// Error is the reason why a request was refused. Text is shown to clients. Many texts are the same as RabbitMQ's,
// because clients parse them.
type Error struct {
	Kind Kind `json:"Code"`
	Text string
	// Cause may have details for protocols that can express them, such as the missing permission.
	Cause error `json:"-"`
}

func (e *Error) Error() string { return e.Text }

func (e *Error) Unwrap() error { return e.Cause }

// Wrap returns an Error with the text of its cause.
func Wrap(kind Kind, cause error) *Error {
	return &Error{Kind: kind, Text: cause.Error(), Cause: cause}
}

// Errorf returns an Error with a formatted text.
func Errorf(kind Kind, format string, args ...any) *Error {
	return &Error{Kind: kind, Text: fmt.Sprintf(format, args...)}
}

// ErrIsolated closes a client's connection, so that the client connects to another broker.
var ErrIsolated = Errorf(Isolated, "%v", lease.ErrIsolated)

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
	if errors.Is(err, lease.ErrIsolated) {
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
	return Errorf(BrokersOnly, "only brokers may write to queue '%s'", queue)
}

// IfClosed refuses a client's new message for a queue of a cluster that has been replaced by its standby. It returns
// nil for any other topic.
func IfClosed(img *meta.Image, t *meta.Topic) error {
	m := img.QueueClosedBy(t)
	if m == nil {
		return nil
	}
	return Errorf(ReadOnly, "queue '%s' is closed for publishers, because the standby of mirror %s has failed over; "+
		"publish to that cluster", t.Queue.Name, m.Name)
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
	return IfMirrored(t)
}

// IfMirrored refuses to change the messages of a mirror's copy. It returns nil for any other topic.
func IfMirrored(t *meta.Topic) error {
	if !t.Mirrored() {
		return nil
	}
	kind, name := "topic", t.Name
	if t.HasLedger() {
		kind, name = "queue", t.Queue.Name
	}
	return Errorf(ReadOnly, "%s '%s' is read-only, %s", kind, name, partition.MirrorAdvice(t.Mirror.Name))
}
