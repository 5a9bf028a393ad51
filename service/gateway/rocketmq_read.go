package gateway

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
	"github.com/balsa-broker/balsa/service/rocketmq/search"
)

// This file has the pulls, queries and views of RocketMQ clients.

// PermitPull checks the permissions of a pull without reading, before it commits an offset or continues to wait.
func (s *Session) PermitPull(ctx context.Context, request, group, topic string) error {
	return s.permit(ctx, request, onGroup(kmsg.ACLOperationRead, s.space.Name(group)), s.toPull(topic))
}

// Pull makes one attempt to read a partition, and returns the pause that its messages have caused. It does not wait for
// the consumer quota, but fails with the kind refusal.Throttled. The caller waits for PullPause first.
func (s *Session) Pull(
	ctx context.Context, request, group string, q *reader.Request, buf []byte,
) (res reader.Result, pause time.Duration, err error) {
	if err := cmp.Or(s.PermitPull(ctx, request, group, q.Topic), s.checkReadable(q.Topic)); err != nil {
		return res, 0, err
	}
	res, err = s.g.o.RocketMQ.Reader.TryRead(ctx, q, buf)
	if err != nil || res.Count == 0 {
		return res, 0, err
	}
	if err := s.permitCopies(request, q.Topic, res.Body); err != nil {
		return reader.Result{}, 0, err
	}
	if pause, err = s.countPull(res.Count, len(res.Body)); err != nil {
		return reader.Result{}, 0, err
	}
	return res, pause, nil
}

// countPull counts messages that were read, and returns the pause that they cause. It refuses them if the consumer
// quota is used up.
func (s *Session) countPull(messages, bytes int) (time.Duration, error) {
	if !s.Metered() {
		s.team.CountRead(messages, bytes)
		return 0, nil
	}

	// Many pulls wake at once, so others may have used up the quota during the read.
	s.g.o.RocketMQ.metering.Lock()
	defer s.g.o.RocketMQ.metering.Unlock()
	if err := s.checkPullQuota(); err != nil {
		return 0, err
	}
	s.team.CountRead(messages, bytes)
	return s.consumed.Charge(bytes), nil
}

func (s *Session) checkPullQuota() error {
	if left := s.PullPause(); left > 0 {
		return refusal.Wrap(refusal.Throttled, &OverQuota{Quota: meta.QuotaConsumerRate, Pause: left})
	}
	return nil
}

// PullPause is like ReadPause, but also sees what the client's other connections have read since this one's last read.
func (s *Session) PullPause() time.Duration {
	return max(s.consumed.Pause(), s.g.o.Quotas.Record(meta.QuotaConsumerRate, s.quotaClient(), 0))
}

// Query searches partitions of the topic t, which q names. The result is valid during the call of use.
func (s *Session) Query(
	ctx context.Context, request string, t *meta.Topic, partitions []int32, q search.Query, deadline time.Time,
	use func(*search.Result),
) error {
	return s.Read(ctx, request, s.toPull(q.Name), func() (int, error) {
		found, release := s.g.o.RocketMQ.Search.Search(ctx, t, partitions, q, deadline)
		defer release()
		for _, m := range found.Messages {
			if err := s.permitCopies(request, q.Name, m.Encoded); err != nil {
				return 0, err
			}
		}
		use(&found)
		return found.Size(), nil
	})
}

// View returns the message at a position in a topic that can hold it, or reader.ErrNoMessage.
func (s *Session) View(
	ctx context.Context, request string, t *meta.Topic, p wire.Position, host netip.AddrPort,
) (m wire.Message, err error) {
	name, err := s.nameToRead(t)
	if err != nil {
		return m, err
	}
	err = s.Read(ctx, request, s.toPull(name), func() (int, error) {
		if m, err = s.g.messageAt(ctx, t, name, p, host); err != nil {
			return 0, err
		}
		return len(m.Body) + len(m.Properties) + recordOverhead, s.permitCopy(request, name, &m)
	})
	return m, err
}

// permitCopies is permitCopy for encoded messages.
func (s *Session) permitCopies(request, topic string, messages []byte) error {
	if !holdsCopies(topic) || !s.g.o.Guard.HasReadDenials(s.client.Identity) {
		return nil
	}
	for len(messages) > 0 {
		m, rest, err := wire.ReadMessage(messages)
		if err != nil {
			return err
		}
		if err := s.permitCopy(request, topic, &m); err != nil {
			return err
		}
		messages = rest
	}
	return nil
}

// permitCopy refuses a retried or dead-lettered message to a client that is denied the topic from which it came.
// Skipping the message instead would lose it for the other members of the group.
func (s *Session) permitCopy(request, topic string, m *wire.Message) error {
	origin := m.Properties.Text(wire.PropertyRetryTopic)
	if origin == "" || !holdsCopies(topic) {
		return nil
	}
	return s.UnlessDenied(request, s.toPull(origin))
}

func holdsCopies(topic string) bool {
	return strings.Contains(topic, wire.RetryPrefix) || strings.HasPrefix(topic, wire.DLQPrefix)
}

// ViewToCopy is View for a send-back (rule R11). The client does not receive the message, so only the write of the copy
// counts against a quota.
func (s *Session) ViewToCopy(
	ctx context.Context, request string, source *meta.Topic, p wire.Position, host netip.AddrPort,
) (wire.Message, error) {
	sourceName, err := s.nameToRead(source)
	if err != nil {
		return wire.Message{}, err
	}
	if err := s.permit(ctx, request, s.toPull(sourceName)); err != nil {
		return wire.Message{}, err
	}
	return s.g.messageAt(ctx, source, sourceName, p, host)
}

// messageAt reads a message of the topic t, which the client knows by the given name.
func (g *Gateway) messageAt(
	ctx context.Context, t *meta.Topic, name string, p wire.Position, host netip.AddrPort,
) (wire.Message, error) {
	// A position has only the lowest bits of its offset.
	log, err := g.o.RocketMQ.Reader.Range(ctx, meta.PartitionKey{Topic: t.ID, Partition: p.Partition()})
	if err != nil {
		return wire.Message{}, err
	}
	offset := p.Offset(log.End)
	if offset < log.Start {
		return wire.Message{}, reader.ErrNoMessage
	}

	release, err := g.ReservePull(ctx, t)
	if err != nil {
		return wire.Message{}, err
	}
	defer release()
	m, err := g.o.RocketMQ.Reader.Message(ctx, t, p.Partition(), offset, host)
	m.Topic = name[:min(len(name), wire.MaxTopic)]
	return m, err
}

// pullReservation limits how long a read keeps memory reserved, so that a slow leader does not stop all consumers.
const pullReservation = 500 * time.Millisecond

// ErrDeliveriesFull is the error of ReservePull.
var ErrDeliveriesFull = errors.New("the broker's memory is full of messages that clients have not read")

// ReservePull waits for the memory of one read of a topic, which may be nil. The topic owns it, so that the reads that
// wait for a slow leader leave room for the others.
func (g *Gateway) ReservePull(ctx context.Context, t *meta.Topic) (release func(), err error) {
	r := &reservation{owner: g.o.Memory.Deliveries.OwnerOf(idOf(t))}
	if r.owner.Acquire(ctx, memory.ReadEstimate) != nil {
		return nil, ErrDeliveriesFull
	}

	r.bytes.Store(memory.ReadEstimate)
	r.timer = time.AfterFunc(pullReservation, r.withdraw)
	return func() {
		if r.timer.Stop() {
			r.owner.Release(r.bytes.Swap(0))
		}
	}, nil
}
