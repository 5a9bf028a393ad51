package bystander

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
)

// A kind is the type of a destination.
type kind int

const (
	queue kind = iota
	topic      // a stream in RabbitMQ
	fanout
)

func (k kind) String() string { return [...]string{"queue", "topic", "fanout"}[k] }

// A broker is an index into Product.Addrs, or the spare.
type broker int

const (
	gateway broker = iota // all clients connect to it
	second
	third
	spare
)

const (
	// retentionBytes keeps a long run from filling the disk. No reader of a topic lags so far.
	retentionBytes = 32 << 20
	segmentBytes   = 16 << 20
)

// A destination is a queue, a topic or an exchange.
type destination struct {
	name       string
	kind       kind
	partitions int // 0 means 1
	// replicas lists the brokers of the first partition, with its leader first. The default is all but the spare. For
	// a queue, only their number applies unless they include the spare.
	replicas  []broker
	settings  map[string]string // of a topic
	arguments rabbit.Table      // of a queue
	bound     []*destination    // the queues of a fanout
	hasPort   bool              // ZeroMQ sockets use it

	zeroMQAddr string
	written    int64 // the messages that fill has stored, and so the offset at which a new reader of a topic starts
}

// isStranded reports whether an outage of the spare keeps the destination from storing messages.
func (d *destination) isStranded() bool {
	return slices.Contains(d.replicas, spare) || slices.ContainsFunc(d.bound, (*destination).isStranded)
}

// declare creates a destination. Unless it is stranded, the spare must not have joined yet, so that it gets no replica.
func (c *clients) declare(d *destination) error {
	product := c.scenario.product
	var err error
	if d.kind == topic && product.Brokers != nil {
		err = c.createTopic(d)
	} else {
		err = c.declareWithAMQP(d)
	}
	if err == nil && d.hasPort {
		err = c.bindZeroMQ(d)
	}
	if err != nil {
		return fmt.Errorf("declare %s: %w", d.name, err)
	}
	return nil
}

// createTopic rotates the replicas from one partition to the next, which spreads the leaders.
func (c *clients) createTopic(d *destination) error {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = d.name, -1, -1
	ids := c.scenario.product.ids(d.replicas)
	for partition := range int32(d.partitions) {
		assignment := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: partition, Replicas: ids}
		t.ReplicaAssignment = append(t.ReplicaAssignment, assignment)
		ids = slices.Concat(ids[1:], ids[:1])
	}

	settings := map[string]string{
		"max.message.bytes": fmt.Sprint(2 * largestBytes), "segment.bytes": fmt.Sprint(segmentBytes),
		"retention.bytes": fmt.Sprint(retentionBytes), "min.insync.replicas": fmt.Sprint(len(ids)/2 + 1),
	}
	maps.Copy(settings, d.settings)
	for name, value := range settings {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}

	client, err := c.scenario.product.Brokers.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, t)
	response, err := request.RequestWith(c.ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func (c *clients) declareWithAMQP(d *destination) error {
	// RabbitMQ places the leader on the node at which a queue is declared.
	product := c.scenario.product
	address := c.scenario.spareAddr
	if !d.isStranded() {
		address = product.Addrs[d.replicas[0]]
	}
	conn, err := dialAMQP(c, address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}

	if d.kind == fanout {
		err := ch.ExchangeDeclare(d.name, rabbit.ExchangeFanout, true, false, false, false, nil)
		for _, q := range d.bound {
			err = errors.Join(err, ch.QueueBind(q.name, "", d.name, false, nil))
		}
		return err
	}

	arguments := rabbit.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": len(d.replicas)}
	if d.kind == topic {
		arguments = rabbit.Table{
			"x-queue-type": "stream", "x-initial-cluster-size": len(d.replicas),
			"x-max-length-bytes": retentionBytes, "x-stream-max-segment-size-bytes": segmentBytes,
		}
	}
	if d.partitions > 1 {
		arguments["x-partitions"] = d.partitions
	}
	maps.Copy(arguments, d.arguments)
	_, err = ch.QueueDeclare(d.name, true, false, false, false, arguments)
	return err
}

func (c *clients) bindZeroMQ(d *destination) error {
	flag := "--queue"
	if d.kind == topic {
		flag = "--stream"
	}
	product := c.scenario.product
	port, err := product.Brokers.BindZeroMQ(c.ctx, flag, d.name, "--confirm")
	d.zeroMQAddr = strings.TrimPrefix(product.gateway().ZeroMQAddr(port), "tcp://")
	return err
}

// moveQueues gives queues of Balsa exactly their replicas, which a declaration cannot name.
func (c *clients) moveQueues(queues []*destination) error {
	product := c.scenario.product
	client, err := product.Brokers.Client()
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)

	var moves kadm.AlterPartitionAssignmentsReq
	partitions := kadm.TopicsSet{}
	for _, d := range queues {
		moves.Assign(d.name, 0, product.ids(d.replicas))
		partitions.Add(d.name, 0)
	}
	started, err := admin.AlterPartitionAssignments(c.ctx, moves)
	if err := errors.Join(err, started.Error()); err != nil {
		return fmt.Errorf("move queues to the spare broker: %w", err)
	}

	return harness.Until(c.ctx, 50*time.Millisecond, "move queues to the spare broker", func() error {
		running, err := admin.ListPartitionReassignments(c.ctx, partitions)
		if err == nil && len(running.Sorted()) > 0 {
			return fmt.Errorf("%d moves are running", len(running.Sorted()))
		}
		return err
	})
}

// fill stores messages that are numbered from d.written on.
func (c *clients) fill(d *destination, count, sizeBytes int) error {
	writer := c.scenario.newClients(c.ctx, c.name)
	defer writer.close()

	// A Kafka producer spreads the messages evenly over the partitions.
	p := AMQP
	if (d.kind == topic || d.partitions > 1) && c.scenario.product.Brokers != nil {
		p = Kafka
	}
	send, err := writer.sender(p, d)
	if err != nil {
		return err
	}

	var outcomes []func() error
	for range count {
		outcome, err := send(newMessage(int(d.written), sizeBytes))
		if err != nil {
			return fmt.Errorf("fill %s: %w", d.name, err)
		}
		outcomes = append(outcomes, outcome)
		d.written++
	}
	for _, outcome := range outcomes {
		if err := outcome(); err != nil {
			return fmt.Errorf("fill %s: %w", d.name, err)
		}
	}
	return nil
}
