package gateway

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rules"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

// The half messages of a producer group wait in its half queue, whatever their topics are, because a decision names
// only the group. The queue's leader asks for missing decisions through the group's check queue. Only brokers can write
// to either queue (rule R10).

const (
	// checkLifetime is how long a check waits for a producer. By then the next check has been sent.
	checkLifetime = 30 * time.Second
	// maxDecided limits the half messages that one decision of a client with deny rules can settle.
	maxDecided = 1000
)

// ErrNoHalf means that the half message of a decision was not found.
var ErrNoHalf = errors.New("the half message was not found")

// HalfQueueName returns the name of a producer group's half queue.
func HalfQueueName(group string) string { return options.DerivedName(wire.HalfPrefix, group) }

// CheckQueueName returns the name of a producer group's check queue.
func CheckQueueName(group string) string { return options.DerivedName(wire.CheckPrefix, group) }

func (g *Gateway) ensureCheckQueue(vhost, group string) error {
	arguments := map[string]any{"x-message-ttl": checkLifetime.Milliseconds()}
	_, err := g.o.RocketMQ.Queues.EnsureBrokerOnly(vhost, CheckQueueName(group), arguments)
	return err
}

// enqueueHalf stores a half message that has passed the rules of its topic.
func (p *sentRecords) enqueueHalf(at *Placement) error {
	s, group := p.w.s, at.HalfOf
	if err := s.Authorize(p.w.request, s.space.OnProducerGroup(group)); err != nil {
		return err
	}

	// Declare the group's two queues if necessary.
	name := HalfQueueName(group)
	if err := s.chargeIfMissing(p.ctx, name, 2); err != nil {
		return err
	}
	if err := s.g.ensureCheckQueue(s.space.VHost(), group); err != nil {
		return err
	}
	arguments := map[string]any{meta.ForwardExchange: "", meta.HalfCheck: CheckQueueName(group)}
	halves, err := s.g.o.RocketMQ.Queues.EnsureBrokerOnly(s.space.VHost(), name, arguments)
	if err != nil {
		return err
	}

	key, queued := records.Queued(&p.Messages[0], at.Headers...)
	queued.Delayed = true
	return s.enqueueAsBroker(halves, key, queued, at.Receipt)
}

func (s *Session) enqueueAsBroker(halves *meta.Topic, key []byte, m *message.Message, r Receipt) error {
	const overhead = 512 // A decision consists only of headers, which Size does not count.
	bytes := m.Size() + overhead
	if err := r.Begin(halves, 0, bytes, 1); err != nil {
		return err
	}

	m.FromBroker = true
	s.g.o.RocketMQ.Queues.Enqueue(meta.PartitionKey{Topic: halves.ID}, key, m, s.countUnstored(r, bytes, 1), 0)
	return nil
}

// Decision ends the transaction of a half message.
type Decision struct {
	Group, ID string
	Offset    *int64 // of the half message, if it is known (rule R12)
	Outcome   string // message.Commit or message.Rollback
	Bytes     int    // the size of the request
	Receipt   Receipt
}

// Decide stores a decision, and does not wait for its commit.
func (w *Writer) Decide(ctx context.Context, d Decision) error {
	return w.write(ctx, &decided{Decision: d, w: w, ctx: ctx})
}

// DecidesSlowly reports whether Decide must read the half message, to apply the deny rules of its topic.
func (s *Session) DecidesSlowly() bool { return s.g.o.Guard.HasWriteDenials(s.client.Identity) }

// decided is the payload for a Decision. The broker makes its record, which has nothing that the rules examine.
type decided struct {
	Decision
	w   *Writer
	ctx context.Context
}

func (p *decided) size() int                                        { return p.Bytes }
func (p *decided) exemptions() rules.Exemptions                     { return rules.AsBroker | rules.SkipSchemas }
func (p *decided) showRecords(*router.Target, *rules.Records) error { return nil }
func (p *decided) showSender() error                                { return nil }
func (p *decided) refusedBy(_ *router.Target, err error) error      { return err }

func (p *decided) authorize() error {
	s := p.w.s
	if err := s.Authorize(p.w.request, s.space.OnProducerGroup(p.Group)); err != nil {
		return err
	}
	if !s.DecidesSlowly() {
		return nil
	}

	// A client decides nothing for a topic on which it is denied Write (rule R13).
	halves, err := s.g.o.Queues.Find(p.ctx, queue.Search{
		VHost: s.space.VHost(), Queue: HalfQueueName(p.Group), Offset: p.Offset, Limit: maxDecided,
		Selection: queue.Selection{MessageIDs: []string{p.ID}},
	})
	if err != nil {
		return err
	}
	if len(halves.Found) == 0 || halves.Cursor != "" {
		return ErrNoHalf
	}
	for _, half := range halves.Found {
		topicID, _ := (&message.Message{Properties: half.Properties}).TargetTopic()
		if t := s.g.o.Image().TopicOrCopy(topicID); t != nil {
			if err := s.UnlessDenied(p.w.request, s.toSend(topology.Name(t))); err != nil {
				return err
			}
		}
	}
	return nil
}

// UnlessDenied is like Authorize, but needs no allow rule.
func (s *Session) UnlessDenied(request string, right auth.Right) error {
	if !s.g.o.Guard.Denies(s.client.Identity, right) {
		return nil
	}
	return s.Authorize(request, right)
}

func (p *decided) targets() ([]router.Target, error) {
	halves := p.w.s.rocketMQTopic(HalfQueueName(p.Group))
	if halves == nil || !halves.Queue.RefusesClients() {
		return nil, ErrNoHalf
	}
	return []router.Target{{Topic: halves}}, nil
}

func (p *decided) store(to []router.Target) error {
	headers := []record.Header{
		{Key: []byte(message.HeaderHalfID), Value: []byte(p.ID)},
		{Key: []byte(message.HeaderHalfDecision), Value: []byte(p.Outcome)},
	}
	if p.Offset != nil {
		offset := strconv.AppendInt(nil, *p.Offset, 10)
		headers = append(headers, record.Header{Key: []byte(message.HeaderHalfOffset), Value: offset})
	}
	return p.w.s.enqueueAsBroker(to[0].Topic, nil, &message.Message{Kafka: &message.Kafka{Headers: headers}}, p.Receipt)
}
