package gateway

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/internal/work"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

// checksAtOnce is the prefetch of the consumer of a check queue.
const checksAtOnce = 16

var errNoProducer = errors.New("no producer of the group can receive the check")

// CheckReceiver is a producer that can be asked for the decision about a half message.
type CheckReceiver struct {
	Session *Session
	Host    netip.AddrPort // the store host of its messages
	Ask     func(half *wire.Message) (sent bool)
	// Doubtful is set if the producer may have no checker for transactions. It is then asked only if no other is there.
	Doubtful bool
}

// MayReceiveChecks reports whether the client has the permission for a producer group. Any client can claim to be in a
// group, and a check contains the half message (rule R10).
func (s *Session) MayReceiveChecks(group string) bool {
	return s.g.o.Guard.Permits(s.client.Identity, s.space.OnProducerGroup(group))
}

// PassChecks consumes the check queue of a group until ctx ends or an error occurs. The checks that it has not passed
// on then go to other brokers. The group has its plain name in the given space.
func (g *Gateway) PassChecks(ctx context.Context, in Space, group string, producers func() []CheckReceiver) error {
	// Without the queue, half messages use up their checks unseen.
	if err := g.ensureCheckQueue(in.VHost(), group); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	arrived := make(chan struct{}, 1)
	wake := func() {
		work.Signal(arrived)
	}
	consumer, err := g.o.Queues.Consume(ctx, queue.Consume{
		VHost: in.VHost(), Queue: CheckQueueName(group), Tag: "rocketmq-transaction-checks",
		Prefetch: checksAtOnce, Wake: wake, Cancelled: func(err error) { cancel(err) },
	})
	if err != nil {
		return err
	}
	defer consumer.Close()

	for {
		list := consumer.Take(1)
		if len(list) == 0 {
			select {
			case <-arrived:
				continue
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if err := g.passCheck(ctx, in.VHost(), group, producers(), &list[0].Message); err != nil {
			return err
		}
		consumer.Settle(queue.Acked, list[0].Number)
	}
}

// passCheck sends a check to one producer of the group.
func (g *Gateway) passCheck(
	ctx context.Context, vhost, group string, producers []CheckReceiver, check *message.Message,
) error {
	ctx, cancel := context.WithTimeout(ctx, rocketMQTime)
	defer cancel()

	// Find the producers that may see the message, by current permissions.
	if err := g.o.Lease(ctx); err != nil {
		return err
	}
	producers = slices.DeleteFunc(producers, func(c CheckReceiver) bool {
		return c.Session.space.VHost() != vhost || !c.Session.MayReceiveChecks(group)
	})
	from := g.o.Image().RocketMQTopic(vhost, CheckQueueName(group))
	if len(producers) == 0 || from == nil {
		return errNoProducer
	}
	topicID, _ := check.TargetTopic()
	target := g.o.Image().TopicOrCopy(topicID)
	offset, ok := check.KafkaOffset()
	if target == nil || !ok {
		return nil // the topic was deleted, so the half message can only become a dead letter
	}
	producers = slices.DeleteFunc(producers, func(c CheckReceiver) bool {
		id := c.Session.client.Identity
		return !g.o.Guard.Everything(id) && g.o.Guard.Denies(id, c.Session.toSend(topology.Name(target)))
	})
	if len(producers) == 0 {
		return nil // keeping this check would hold up those for other topics
	}

	// The delivery has the message in AMQP's form. The record still has all that the producer sent.
	m, err := g.o.RocketMQ.Reader.Message(ctx, from, 0, offset, producers[0].Host)
	if errors.Is(err, reader.ErrNoMessage) {
		return nil
	}
	if err != nil {
		return err
	}

	// Present it as a message of its topic.
	if at, ok := check.HalfOffset(); ok { // the producer repeats this place in its decision
		halves := g.o.Image().RocketMQTopic(vhost, HalfQueueName(group))
		if halves == nil {
			return nil
		}
		m.Offset = at
		m.Position = wire.NewPosition(false, halves.ID, 0, at)
	}
	name := topology.Name(target)
	m.Topic = name[:min(len(name), wire.MaxTopic)]
	m.Queue, _ = check.TargetPartition()
	text, _ := message.HeaderText(check.Properties, message.HeaderHalfQuestion)
	if _, err := strconv.Atoi(text); err == nil && len(m.Properties) < wire.MaxProperties-64 {
		m.Properties = m.Properties.With(wire.PropertyChecks, text)
	}

	rand.Shuffle(len(producers), func(i, j int) { producers[i], producers[j] = producers[j], producers[i] })
	for _, doubtful := range []bool{false, true} {
		if slices.ContainsFunc(producers, func(c CheckReceiver) bool { return c.Doubtful == doubtful && c.Ask(&m) }) {
			return nil
		}
	}
	return errNoProducer
}
