// Package rpc defines the messages that the queue engines of different brokers exchange, and the client that sends a
// request to a partition's leader. Brokers of different versions exchange these messages, so they may only be extended.
package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// AttemptTimeout bounds one attempt of a request. The next attempt may go to another leader.
const AttemptTimeout = 10 * time.Second

var (
	ErrDeleted  = errors.New("queue: the queue was deleted")
	ErrNoLeader = errors.New("queue: no leader is known") // the request was not sent
)

// Client sends requests to the leaders of partitions. Its methods may be called concurrently.
type Client struct {
	*host.Host

	// Flush waits until the leader of a partition has all publishes and acknowledgements that this broker has accepted
	// so far. This lets a client read its own writes.
	Flush func(context.Context, meta.PartitionKey) error
}

// Mode selects how Ask handles a failed attempt.
type Mode int

const (
	Retry    Mode = iota // try again until a leader answers, the queue is deleted or the context ends
	Once                 // return the error, because the caller rebuilds its request for each attempt
	LongPoll             // like Once, for a request that the leader may take PollTime to answer
)

// Request returns a request for the leader of a partition.
//
//	topic (16), partition (4), body
func Request(key meta.PartitionKey, body ...byte) []byte { return append(AppendKey(nil, key), body...) }

// Ask sends a request to the leader of the partition that the request names. If this broker is the leader, the
// request is a function call. ctx is checked only between attempts.
func (s *Client) Ask(ctx context.Context, kind clusterwire.Kind, request []byte, mode Mode) ([]byte, error) {
	key, _, err := ReadKey(request)
	if err != nil {
		return nil, err
	}
	timeout := AttemptTimeout
	if mode == LongPoll {
		timeout += PollTime
	}
	for pause := host.Backoff(); ; {
		answer, err := s.attempt(key, timeout, func(ctx context.Context, leader int32) ([]byte, error) {
			return s.Node.Call(ctx, leader, kind, request)
		})
		if mode != Retry || err == nil || errors.Is(err, ErrDeleted) {
			return answer, err
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err := s.Sleep(pause.Next()); err != nil {
			return nil, err
		}
	}
}

// AskWith is like Ask with the mode Once, for a large request. The function build appends the request, of at most the
// given size, when it can be sent. It takes no memory while the answer is awaited.
func (s *Client) AskWith(
	key meta.PartitionKey, kind clusterwire.Kind, size int, build func(dst []byte) ([]byte, error),
) ([]byte, error) {
	return s.attempt(key, AttemptTimeout, func(ctx context.Context, leader int32) ([]byte, error) {
		return s.Node.CallWith(ctx, leader, kind, size, build)
	})
}

func (s *Client) attempt(
	key meta.PartitionKey, timeout time.Duration, call func(ctx context.Context, leader int32) ([]byte, error),
) ([]byte, error) {
	l, ok := s.Node.Leader(key.Topic, key.Partition)
	if !ok {
		if t := s.Node.Image().TopicByID(key.Topic); t == nil || s.OwnerStopped(t) {
			return nil, ErrDeleted
		}
		return nil, ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(s.Ctx, timeout)
	defer cancel()
	answer, err := call(ctx, l.Node)
	if err != nil && s.Node.Image().TopicByID(key.Topic) == nil {
		return nil, ErrDeleted
	}
	return answer, err
}

// Explain converts the error of a request about a queue into a refusal for the client.
func Explain(err error, queue string) error {
	if _, ok := errors.AsType[*refusal.Error](err); ok {
		return err
	}
	switch {
	case errors.Is(err, ErrDeleted):
		return refusal.Errorf(refusal.NotFound, "no queue '%s'", queue)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, host.ErrStopping), errors.Is(err, ErrSessionEnded):
		return refusal.Errorf(refusal.Unavailable, "queue '%s' has no leader at the moment", queue)
	}
	return refusal.Errorf(refusal.Unavailable, "queue '%s': %v", queue, err)
}

var ErrNotLeader = errors.New("queue: this broker does not lead the queue")

var ErrSessionEnded = errors.New("queue: the session has ended")

// ErrNoMessage means that an offset holds a transaction marker, or that its message was deleted.
var ErrNoMessage = errors.New("queue: no message at this offset")

func AppendKey(b []byte, k meta.PartitionKey) []byte {
	b = append(b, k.Topic[:]...)
	return binary.BigEndian.AppendUint32(b, uint32(k.Partition))
}

func ReadKey(b []byte) (k meta.PartitionKey, rest []byte, err error) {
	if len(b) < 20 {
		return k, nil, clusterwire.ErrMalformed
	}
	copy(k.Topic[:], b)
	k.Partition = int32(binary.BigEndian.Uint32(b[16:]))
	return k, b[20:], nil
}
