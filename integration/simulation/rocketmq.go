//go:build linux

package simulation

import (
	"context"
	"fmt"
	"slices"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// NewRocketMQLoad returns a load of RocketMQ clients. Each group has one consumer for each queue, including the queue
// of the workers' retry topic.
func (c *Cluster) NewRocketMQLoad(ctx context.Context) (*GroupLoad, error) {
	l, err := c.newGroupLoad(ctx)
	if err != nil {
		return nil, err
	}
	consume := func(group, topic string, queue int) {
		consumer := &rocketMQConsumer{rocketMQClient: l.rocketMQClient(topic, queue), group: group}
		l.consumers[group] = append(l.consumers[group], consumer)
	}
	for queue := range l.topic.Partitions {
		l.producers = append(l.producers, rocketMQProducer{l.rocketMQClient(l.topic.Name, queue)})
		consume(workers, l.topic.Name, queue)
		consume(auditors, l.topic.Name, queue)
	}
	consume(workers, wire.RetryPrefix+workers, 0)
	return l, nil
}

// rocketMQClient uses one message queue through a random gateway.
type rocketMQClient struct {
	*clientConn
	l     *GroupLoad
	topic string
	queue int
}

func (l *GroupLoad) rocketMQClient(topic string, queue int) rocketMQClient {
	gateway := func() (string, error) { return l.c.Brokers[l.c.intN(len(l.c.Brokers))].rocketMQAddress(), nil }
	return rocketMQClient{clientConn: &clientConn{host: l.host, find: gateway}, l: l, topic: topic, queue: queue}
}

// ask sends a request. It returns an error unless the response's code is Success or one of the allowed codes.
func (c rocketMQClient) ask(request wire.Command, allowed ...wire.Code) (*wire.Command, error) {
	request.Version = wire.BrokerVersion
	frame, err := c.exchange(request.Append(nil))
	if err != nil {
		return nil, err
	}
	response := &wire.Command{}
	if err := response.Decode(frame); err != nil {
		c.l.violation("corrupt: the response to request %d: %v", request.Code, err)
		return nil, err
	}
	if response.Code != wire.Success && !slices.Contains(allowed, response.Code) {
		return nil, fmt.Errorf("request %d failed with code %d: %s", request.Code, response.Code, response.Remark)
	}
	return response, nil
}

func (c rocketMQClient) commit(group string, offset int64) error {
	fields := rocketmqtest.QueueFields(group, c.topic, c.queue, wire.Int("commitOffset", offset))
	_, err := c.ask(wire.Command{Code: wire.UpdateConsumerOffset, Fields: fields})
	return err
}

// rocketMQProducer sends single messages, a quarter of them with a delay of five seconds.
type rocketMQProducer struct{ rocketMQClient }

func (p rocketMQProducer) step() error {
	var properties []string
	if p.l.c.intN(4) == 0 {
		properties = []string{wire.PropertyDelayLevel, "2"}
	}
	return p.l.history.send(func(body []byte) error {
		fields := rocketmqtest.SendFields(p.topic, p.queue, properties...)
		_, err := p.ask(wire.Command{Code: wire.SendMessageV2, Fields: fields, Body: body})
		return err
	})
}

// rocketMQConsumer starts each pull at the group's committed offset, like a consumer that has just been assigned the
// queue. That offset must be the last one whose commit was confirmed, or that of a commit with an unknown outcome.
type rocketMQConsumer struct {
	rocketMQClient
	group string

	committed int64
	// unknown has the offsets of failed commits. Their gateways may still complete them, even after later commits.
	unknown []int64
}

func (c *rocketMQConsumer) step() error {
	offset, err := c.fetchOffset()
	if err != nil {
		return err
	}
	wait := wire.Int("suspendTimeoutMillis", pollWait.Milliseconds())
	fields := rocketmqtest.PullFields(c.group, c.topic, c.queue, offset, wait)
	response, err := c.ask(wire.Command{Code: wire.PullMessage, Fields: fields},
		wire.PullNotFound, wire.PullRetryImmediately, wire.PullOffsetMoved)
	if err != nil {
		return err
	}
	processed, err := c.process(response.Body)
	next := response.Int("nextBeginOffset")
	if err != nil || next == offset {
		return err
	}
	if next < offset {
		c.l.violation("undone: the %s are sent back from offset %d to %d in queue %d of %s",
			c.group, offset, next, c.queue, c.topic)
	}
	if err := c.commit(c.group, next); err != nil {
		c.unknown = append(c.unknown, next)
		return err
	}
	c.committed = next
	c.l.history.settle(processed)
	return nil
}

func (c *rocketMQConsumer) fetchOffset() (int64, error) {
	fields := rocketmqtest.QueueFields(c.group, c.topic, c.queue)
	response, err := c.ask(wire.Command{Code: wire.QueryConsumerOffset, Fields: fields}, wire.QueryNotFound)
	if err != nil {
		return 0, err
	}
	offset := response.IntOr("offset", 0)
	if offset != c.committed && !slices.Contains(c.unknown, offset) {
		c.l.violation("undone: the %s have committed offset %d in queue %d of %s, and are told %d",
			c.group, c.committed, c.queue, c.topic, offset)
	}
	return offset, nil
}

// process handles the messages of a pull. It sends some of them back, and returns the others.
func (c *rocketMQConsumer) process(messages []byte) (processed []receipt, err error) {
	for len(messages) > 0 {
		var m wire.Message
		if m, messages, err = wire.ReadMessage(messages); err != nil {
			c.l.violation("corrupt: a pull from queue %d of %s: %v", c.queue, c.topic, err)
			return nil, err
		}
		if m.Retries == 0 && c.l.failsToProcess(c.group) {
			if err := c.sendBack(m.Position); err != nil {
				return nil, err
			}
			continue
		}
		r := receipt{c.group, string(m.Body)}
		c.l.history.process(r, m.Retries > 0)
		processed = append(processed, r)
	}
	return processed, nil
}

func (c *rocketMQConsumer) sendBack(position wire.Position) error {
	_, err := c.ask(wire.Command{Code: wire.ConsumerSendBack, Fields: []wire.Field{
		wire.Text("group", c.group), wire.Text("originTopic", c.topic), wire.Int("offset", int64(position)),
	}})
	return err
}
