package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/amqpclient"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// confirmed wraps a benchmark that changes the topic or queues in the flag named target. It asks before the benchmark
// deletes data, unless the target is the default, which only benchmarks use.
func confirmed(target string, run cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		name := c.String("topic")
		if target == "queue" {
			name = base.ShortList(c.StringSlice("queue"))
		}
		effect, deletes := "writes test data to", true
		switch {
		case c.Bool("delete"):
			effect = "ends by deleting"
		case c.Command.Name == "deliver":
			effect = "removes messages from"
		default:
			deletes = false
		}
		if c.Bool("dry-run") || (deletes && c.IsSet(target)) {
			if ok, err := base.PreviewOrConfirm(c, "the benchmark "+effect+" "+target+" "+name); !ok {
				return err
			}
		}
		return run(c)
	}
}

// refusal is the error of a benchmark that has declined to use its target, which must then not be deleted.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// onTarget calls prepare and run, and then remove if --delete is given. All flags must have been checked before.
func onTarget(c *cli.Context, name string, prepare, run, remove cli.ActionFunc) error {
	if !c.Bool("delete") {
		if err := prepare(c); err != nil {
			return err
		}
		return run(c)
	}
	// Ctrl-C must not cancel the creation, because the broker might still complete it after the deletion.
	uninterrupted := *c
	uninterrupted.Context = context.WithoutCancel(c.Context)
	if err := prepare(&uninterrupted); err != nil {
		return err
	}
	failure := context.Cause(c.Context)
	if failure == nil {
		failure = run(c)
	}
	if _, refused := errors.AsType[refusal](failure); refused {
		return failure
	}
	err := remove(&uninterrupted)
	if err == nil || operations.NotFound(err) {
		return failure
	}
	err = fmt.Errorf("%s was not deleted: %w", name, err)
	if failure != nil {
		base.Notef(c, "%s", operations.ErrorText(err))
	}
	return cmp.Or(failure, err)
}

// onTopic checks the flags of loadFlags, and runs a benchmark that writes to a topic.
func onTopic(c *cli.Context, run func(*cli.Context, *payloads) error) error {
	for _, name := range []string{"clients", "record-size", "batch-bytes"} {
		if c.Int(name) < 1 {
			return base.Usagef("--%s must be at least 1", name)
		}
	}
	if _, err := producerOptions(c, 1); err != nil {
		return err
	}
	values, err := newPayloads(c.String("payload"), c.Int("record-size"))
	if err != nil {
		return err
	}
	withValues := func(c *cli.Context) error { return run(c, values) }
	return onTarget(c, "topic "+c.String("topic"), createTopic, withValues, deleteTopic)
}

// createTopic checks the flags that describe the topic, and creates it if --create is given.
func createTopic(c *cli.Context) error {
	partitions, err := base.Int32(c, "partitions")
	if err != nil {
		return err
	}
	topic, replicas := c.String("topic"), int16(c.Int("replication-factor"))
	if int(replicas) != c.Int("replication-factor") {
		return base.Usagef("--replication-factor is out of range")
	}
	pairs, err := base.TopicSettings(c)
	if err != nil || !c.Bool("create") {
		return err
	}
	configs := map[string]*string{}
	for _, kv := range pairs {
		configs[kv[0]] = new(kv[1])
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		answer, err := adm.CreateTopic(ctx, partitions, replicas, configs, topic)
		switch {
		case errors.Is(err, kerr.TopicAlreadyExists):
			flags := []string{"partitions", "replication-factor", "config"}
			if flags = slices.DeleteFunc(flags, func(name string) bool { return !c.IsSet(name) }); len(flags) > 0 {
				base.Notef(c, "topic %s exists; ignoring --%s", topic, strings.Join(flags, ", --"))
			}
		case err != nil:
			return operations.BrokerError(topic, err, answer.ErrMessage)
		}
		return awaitTopic(ctx, adm, topic)
	})
}

// awaitTopic waits until no broker denies that a new topic exists. Kafka's brokers learn of it only after it was
// created, each at its own time. The benchmark itself reports all other failures.
func awaitTopic(ctx context.Context, adm operations.Client, topic string) error {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	cluster, err := request.RequestWith(ctx, adm.Kafka)
	if err != nil {
		return err
	}
	denies := func(broker int32) bool {
		ctx, cancel := context.WithTimeout(ctx, operations.ControllerWait) // The broker may be down.
		defer cancel()
		m, err := new(*request).RequestWith(ctx, adm.Kafka.Broker(int(broker)))
		return err == nil && len(m.Topics) == 1 && kerr.IsRetriable(kerr.ErrorForCode(m.Topics[0].ErrorCode))
	}
	for _, b := range cluster.Brokers {
		for denies(b.NodeID) {
			if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
				return fmt.Errorf("broker %d does not know the new topic %s: %w", b.NodeID, topic, err)
			}
		}
	}
	return nil
}

func deleteTopic(c *cli.Context) error {
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		_, err := adm.DeleteTopic(ctx, c.String("topic"))
		return err
	})
}

// onQueues checks the flags of queueBenchFlags, and runs a benchmark on queues.
func onQueues(c *cli.Context, run func(*cli.Context, *payloads) error) error {
	if c.Int("clients") < 1 {
		return base.Usagef("--clients must be at least 1")
	}
	values, err := newPayloads("random", c.Int("message-size"))
	if err != nil {
		return err
	}
	var kind wire.Table
	if t := c.String("queue-type"); t != "" {
		kind = wire.Table{"x-queue-type": t}
	}
	return onTarget(c, "queue "+strings.Join(c.StringSlice("queue"), ", "),
		forEachQueue(func(q string) any { return &wire.QueueDeclare{Queue: q, Durable: true, Arguments: kind} }),
		func(c *cli.Context) error { return run(c, values) },
		forEachQueue(func(q string) any { return &wire.QueueDelete{Queue: q} }))
}

// forEachQueue returns an action that calls an AMQP method for each --queue.
func forEachQueue(method func(queue string) any) cli.ActionFunc {
	return func(c *cli.Context) error {
		cl, err := base.ConnectAMQP(c, amqpclient.Options{})
		if err != nil {
			return err
		}
		for _, q := range c.StringSlice("queue") {
			if _, err = amqpclient.Call[any](c.Context, cl, method(q)); err != nil {
				break
			}
		}
		return errors.Join(base.AMQPError(err), base.CloseAfter(cl, err))
	}
}
