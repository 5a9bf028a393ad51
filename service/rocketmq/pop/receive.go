package pop

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// This file has the gateway's side.

const (
	// attemptTime limits one call to a leader. The next attempt may go to another leader.
	attemptTime = 3 * time.Second
	// failedRest is how long a partition is left alone after a failed attempt, unless its leader changes. The time of
	// the attempt is added, so that a leader that hangs does not hold up every consumer.
	failedRest = 200 * time.Millisecond
)

var errNoLeader = errors.New("the queue has no leader at the moment")

// Request asks for messages of any partition of a topic.
type Request struct {
	Group  string         // the stored name
	Topic  string         // the name that the messages carry
	Host   netip.AddrPort // see records.Decoder
	Filter reader.Filter
	// MaxMessages is at least 1. The last message may exceed MaxBytes.
	MaxMessages, MaxBytes int
	Invisible             time.Duration
	Started               time.Time // when the consumer first asked
	Holder                HolderID  // 0 unless Invisible is renewed
	Ordered               bool      // new messages wait for the earlier ones of their message group
	OnlyDue               bool      // see reader.Request
	// Retries, if set, is the group's retry topic, which is then read too. A redrive puts dead letters there.
	Retries *meta.Topic
}

// Batch has delivered messages of one partition.
type Batch struct {
	Key      meta.PartitionKey
	Messages []wire.Message
	Receipts []Receipt // one for each message
	Bytes    int
}

// Admit is called before each attempt. An error ends the request. Otherwise done is called after the attempt.
type Admit func(context.Context) (done func(), err error)

// Receive delivers messages. If there are none, it waits until the given time or until ctx ends. It returns an error
// instead of an empty batch if a partition could not be read. An attempt that has begun always runs to its end, so that
// the caller can give back what its client does not receive.
func (s *Service) Receive(ctx context.Context, t *meta.Topic, q *Request, until time.Time, admit Admit) (Batch, error) {
	waiting, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	l := s.lines.enter(q.Group, t, q.Retries)
	defer l.leave()

	// A request that does not wait still asks each partition once.
	for late := 0; ctx.Err() == nil && late <= len(t.Partitions); {
		partition, ok := l.next(waiting)
		if !ok || ctx.Err() != nil {
			break
		}
		done, err := admit(ctx)
		if err != nil {
			return Batch{}, err
		}
		batch, err := s.attempt(l, partition, q)
		done()

		if s.o.Node.Image().TopicByID(t.ID) == nil {
			return Batch{}, reader.ErrNoPartition
		}
		if refusal.KindOf(err) == refusal.Forbidden || len(batch.Messages) > 0 {
			return batch, err
		}
		if waiting.Err() != nil && err != nil {
			break
		}
		if waiting.Err() != nil {
			late++
		}
	}
	return Batch{}, l.failure()
}

// attempt asks the leader of one partition, and tells the line when to ask again.
func (s *Service) attempt(l *line, key meta.PartitionKey, q *Request) (b Batch, err error) {
	leader, ok := s.o.Node.Leader(key.Topic, key.Partition)
	if !ok {
		l.rest(s.ctx, key, failedRest, errNoLeader)
		return b, errNoLeader
	}

	if key.Topic != l.key.topic {
		q = new(*q)
		q.Topic, q.Filter, q.OnlyDue = topology.Name(q.Retries), reader.Filter{}, false
	}

	began, woken := time.Now(), s.o.Waker.Watch(key, leader, idleTime)
	answer, err := s.call(s.ctx, leader.Node, q.append(rpc.Request(key)))
	var t taken
	if err == nil {
		t, err = decodeTaken(answer)
	}
	if err == nil {
		b, err = t.batch(key)
	}
	if err != nil {
		t.idle = failedRest + time.Since(began)
	}
	l.rest(woken, key, t.idle, err)
	return b, err
}

func (t *taken) batch(key meta.PartitionKey) (b Batch, err error) {
	b = Batch{Key: key, Bytes: len(t.body), Messages: make([]wire.Message, len(t.stamps))}
	rest := t.body
	for i, stamp := range t.stamps {
		if b.Messages[i], rest, err = wire.ReadMessage(rest); err != nil {
			return Batch{}, err
		}
		b.Receipts = append(b.Receipts, Receipt{b.Messages[i].Offset, stamp})
	}
	return b, nil
}

// Settle applies a settlement, and reports for each receipt whether it was valid. It follows the leader until ctx ends.
// After an error, the settlement may or may not be applied.
func (s *Service) Settle(ctx context.Context, x *Settlement) (valid []bool, _ error) {
	request := x.encode()
	for pause := host.Backoff(); ; {
		answer, err := []byte(nil), errNoLeader
		if leader, ok := s.o.Node.Leader(x.Key.Topic, x.Key.Partition); ok {
			answer, err = s.call(ctx, leader.Node, request)
		}
		if err == nil && len(answer) != len(x.Receipts) {
			return nil, clusterwire.ErrMalformed
		}
		if err == nil {
			for _, b := range answer {
				valid = append(valid, b == 1)
			}
			return valid, nil
		}

		if _, _, exists := s.o.Node.Image().Lookup(x.Key.Topic, x.Key.Partition); !exists {
			return nil, reader.ErrNoPartition
		}
		if refusal.KindOf(err) == refusal.Forbidden || pause.Wait(ctx) != nil {
			return nil, err
		}
	}
}

// GiveBack makes messages visible that their consumer has not received. If that fails, they return when they are due.
func (s *Service) GiveBack(group string, key meta.PartitionKey, receipts []Receipt) {
	ctx, cancel := context.WithTimeout(s.ctx, attemptTime)
	defer cancel()
	_, _ = s.Settle(ctx, &Settlement{Key: key, Group: group, Outcome: Unsent, Receipts: receipts})
}
