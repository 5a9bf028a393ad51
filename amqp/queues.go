package amqp

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/queue"
	"github.com/balsa-broker/balsa/queue/message"
)

// Queues is the queue engine: a *queue.Service, or an in-memory fake in tests. Get, and the methods that count
// messages, wait for the earlier publishes of this broker's clients.
type Queues interface {
	Publish(vhost string, m *message.Message, c queue.Confirmer, tag uint64) (routed bool, err error)
	Consume(ctx context.Context, c queue.Consume) (queue.Consumer, error)
	Get(ctx context.Context, vhost, name, owner string) (d *queue.Delivery, c queue.Consumer, ready int64, err error)
	MaxMessageBytes() int
	ConsumerTimeout(vhost, name string) time.Duration
	Blocked() (reason string, blocked bool)
	BlockedChanged() <-chan struct{}

	CleanName(vhost, name string) string
	Queue(vhost, name string) (queue.Declared, bool)
	DeclareQueue(ctx context.Context, d queue.Declare) (queue.Info, error)
	DeleteQueue(ctx context.Context, vhost, name, owner string, ifUnused, ifEmpty bool) (messages int64, err error)
	PurgeQueue(ctx context.Context, vhost, name, owner string) (messages int64, err error)
	DeclareExchange(ctx context.Context, e queue.Exchange) error
	DeleteExchange(ctx context.Context, vhost, name string, ifUnused bool) error
	Bind(ctx context.Context, b queue.Binding, owner string) error
	Unbind(ctx context.Context, b queue.Binding, owner string) error
	CheckVHost(name string) error
	ConnectionClosed(owner string)
}

var _ Queues = (*queue.Service)(nil)
