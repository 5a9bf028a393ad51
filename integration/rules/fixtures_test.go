//go:build integration

package rules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The functions of this file prepare and examine a broker as a super user, whatever the cell's front end is.

// A destination is a topic, a stream or a queue.
type destination struct {
	name       string
	topic      string // the topic that stores it
	isQueue    bool
	zeroMQAddr string // set by expose
}

type (
	// A kind creates a destination.
	kind func(*cell) *destination
	// An object is a JSON object or an AMQP table.
	object = map[string]any
)

var names atomic.Int64

func uniqueName(prefix string) string { return fmt.Sprint(prefix, "-", names.Add(1)) }

func named(name string) *destination { return &destination{name: name, topic: name} }

func topic(c *cell) *destination  { return c.topic(1) }
func stream(c *cell) *destination { return c.declare(object{"x-queue-type": "stream"}) }

// queue creates the queue as a topic, because a declaration cannot choose its broker.
func queue(c *cell) *destination {
	d := named(uniqueName("queue"))
	d.isQueue = true
	c.create(d, [][]int32{{1}}, `balsa.queue={"durable":true}`,
		"message.timestamp.type=LogAppendTime", "cleanup.policy=delete")
	return d
}

// topic creates a topic with KEY=VALUE settings. Its only replica is on the cell's broker, so nothing but a rule keeps
// that broker from using it during an outage.
func (c *cell) topic(partitions int, settings ...string) *destination {
	d := named(uniqueName("topic"))
	c.create(d, slices.Repeat([][]int32{{1}}, partitions), settings...)
	return d
}

// create creates a topic, given the replicas of each partition.
func (c *cell) create(d *destination, replicas [][]int32, settings ...string) {
	t := kmsg.CreateTopicsRequestTopic{Topic: d.topic, NumPartitions: -1, ReplicationFactor: -1}
	for partition, brokers := range replicas {
		t.ReplicaAssignment = append(t.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(partition), Replicas: brokers})
	}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}

	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, t)
	response, err := request.RequestWith(c.Context(), c.client.SeedBrokers()[0])
	c.must(err)
	result := response.Topics[0]
	if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
		c.Fatalf("creating %s: %v %s", d.topic, err, *cmp.Or(result.ErrorMessage, new("")))
	}
}

// declare declares a durable queue or stream.
func (c *cell) declare(arguments object) *destination {
	d := named(uniqueName("declared"))
	d.isQueue = arguments["x-queue-type"] != "stream"
	c.must(c.api(root, http.MethodPut, queuePath(d.name), object{"durable": true, "arguments": arguments}, nil))
	return d
}

// routed binds a destination to a new exchange, and returns a message with a key for that exchange.
func (c *cell) routed(to *destination, body string) message {
	exchange := uniqueName("exchange")
	c.must(c.api(root, http.MethodPut, "/api/exchanges/%2F/"+exchange, object{"type": "fanout", "durable": true}, nil))
	c.must(c.api(root, http.MethodPost, "/api/bindings/%2F/e/"+exchange+"/q/"+to.name, object{}, nil))
	return message{exchange: exchange, key: "key", body: body}
}

func superUser(*cell) login { return root }
func ordinaryUser(c *cell) login {
	return c.user(kadm.OpRead, kadm.OpWrite, kadm.OpCreate, kadm.OpDelete)
}

// user creates a user who is allowed some operations on all topics and groups.
func (c *cell) user(operations ...kadm.ACLOperation) login {
	user := login{name: uniqueName("user"), password: password}
	c.must(c.api(root, http.MethodPut, "/api/users/"+user.name, object{"password": password, "tags": ""}, nil))
	if c.frontEnd == rocketMQ || c.frontEnd == grpc {
		c.must(c.balsa(c.Context(), "user", "secret", user.name, "--secret-file", "-"))
	}
	const exchanges = "balsa:exchange:/:*"
	c.addACLs(kadm.NewACLs().Allow("User:"+user.name).Topics("*", exchanges).Groups("*").Operations(operations...))
	return user
}

func (c *cell) deny(user login, operation kadm.ACLOperation, d *destination) {
	c.addACLs(kadm.NewACLs().Deny("User:" + user.name).Topics(d.name).Operations(operation))
}

func (c *cell) addACLs(acls *kadm.ACLBuilder) {
	results, err := c.admin.CreateACLs(c.Context(), acls.ResourcePatternType(kadm.ACLPatternLiteral))
	c.must(err)
	for _, result := range results {
		c.must(result.Err)
	}
}

// store appends records without a key to a partition.
func (c *cell) store(d *destination, partition int32, bodies ...string) {
	c.Helper()
	for _, body := range bodies {
		c.produce(&kgo.Record{Topic: d.topic, Partition: partition, Value: []byte(body)})
	}
}

func (c *cell) produce(r *kgo.Record) {
	c.Helper()
	c.succeeds("storing a record", func() error { return c.client.ProduceSync(c.Context(), r).FirstErr() })
}

// records returns the records of a destination's first partition.
func (c *cell) records(d *destination) (records []*kgo.Record) {
	c.Helper()
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 16 << 20
	request := kmsg.NewPtrFetchRequest()
	request.Topics = []kmsg.FetchRequestTopic{
		{Topic: d.topic, Partitions: []kmsg.FetchRequestTopicPartition{partition}},
	}

	next := &request.Topics[0].Partitions[0].FetchOffset
	testkit.UntilOK(c, "reading "+d.topic, func() error {
		response, err := request.RequestWith(c.Context(), c.client.SeedBrokers()[0])
		if err != nil {
			return err
		}
		var fetched kgo.FetchPartition
		fetched, *next = kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: *next},
			&response.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		records = append(records, fetched.Records...)
		if fetched.Err == nil && *next < fetched.HighWatermark {
			return fmt.Errorf("read up to offset %d of %d", *next, fetched.HighWatermark)
		}
		return fetched.Err
	})
	return records
}

// stored returns the bodies in a destination's first partition.
func (c *cell) stored(d *destination) (bodies []string) {
	c.Helper()
	for _, r := range c.records(d) {
		bodies = append(bodies, string(r.Value))
	}
	return bodies
}

// expectStored waits until a destination has enough messages, which must be exactly the given ones.
func (c *cell) expectStored(d *destination, want ...string) {
	c.Helper()
	var got []string
	c.until(fmt.Sprintf("%s stores %.40q", d.name, want), func() bool {
		got = c.stored(d)
		return len(got) >= len(want)
	})
	if !slices.Equal(got, want) {
		c.Fatalf("%s stores %.40q, want %.40q", d.name, got, want)
	}
}

// until waits for a condition. Unlike testkit.Until, it polls slowly, and does not print the goroutines of all cells.
func (c *cell) until(what string, condition func() bool) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), testkit.Timeout)
	defer cancel()
	for !condition() {
		if retry.Sleep(ctx, pollInterval) != nil {
			c.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (c *cell) expectExists(name string, want bool) {
	c.Helper()
	err := c.api(root, http.MethodGet, queuePath(name), nil, nil)
	if !errors.Is(err, httpStatus(http.StatusNotFound)) {
		c.must(err)
	}
	if got := err == nil; got != want {
		c.Fatalf("%s exists: %t, want %t", name, got, want)
	}
}
