package topology

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

// checkEquivalent refuses a declaration that differs from the existing queue or stream, with RabbitMQ's error texts.
func (s *Topology) checkEquivalent(topic *meta.Topic, d Declare) error {
	q, received := topic.Queue, options.PlainTable(d.Arguments)
	if q == nil { // a Kafka topic
		q = &meta.Queue{Name: d.Name, VHost: d.VHost, Durable: true, Stream: true}
	}
	differs := func(arg string, received, current any) error {
		return refusal.Errorf(refusal.Invalid,
			"inequivalent arg '%s' for queue '%s' in vhost '%s': received %v but current is %v", arg, q.Name, q.VHost, received, current)
	}
	switch {
	case topic.Queue == nil && received["x-queue-type"] != "stream":
		return refusal.Errorf(refusal.Invalid,
			"'%s' in vhost '%s' is already the Kafka topic %s, so it cannot be a queue: "+
				"choose another name, or read the topic as a stream with x-queue-type=stream", d.Name, d.VHost, topic.Name)
	case q.Exclusive != d.Exclusive:
		return locked(q)
	case q.Durable != d.Durable:
		return differs("durable", quoted(d.Durable), quoted(q.Durable))
	case q.AutoDelete != d.AutoDelete:
		return differs("auto_delete", quoted(d.AutoDelete), quoted(q.AutoDelete))
	case q.Stream != (received["x-queue-type"] == "stream"):
		return differs("x-queue-type", described(received["x-queue-type"]), described(q.Type()))
	}
	if topic.Queue == nil {
		return s.checkPlainTopic(topic, &meta.Queue{
			Name: d.Name, VHost: d.VHost, Durable: true, Stream: true,
			Arguments: received,
		})
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(received)), maps.Keys(q.Arguments))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		namesGrowth := name == "x-partitions" && received[name] == int64(len(topic.Partitions))
		if namesGrowth || omitsRetries(received, q.Arguments, name) {
			continue
		}
		if meta.ArgumentStays(name) && !reflect.DeepEqual(received[name], q.Arguments[name]) {
			return differs(name, described(received[name]), described(q.Arguments[name]))
		}
	}
	return nil
}

// omitsRetries reports whether an argument belongs to a queue's retries, and the declaration does not ask for any.
// Programs for RabbitMQ do not know x-retries, and must be able to declare a queue that `zeromq bind` has created.
func omitsRetries(received, current map[string]any, name string) bool {
	if current["x-retries"] == nil || received["x-retries"] != nil || received[name] != nil {
		return false
	}
	return name == "x-retries" || strings.HasPrefix(name, "x-delayed-retry-")
}

// checkPlainTopic refuses to declare a Kafka topic as a stream with arguments that contradict the topic's settings.
// Omitted arguments match any setting; see keepRecords.
func (s *Topology) checkPlainTopic(topic *meta.Topic, stream *meta.Queue) error {
	if err := stream.Check(); err != nil {
		return refusal.Of(err)
	}
	asked := stream.ArgumentConfigs()
	for _, name := range slices.Sorted(maps.Keys(asked)) {
		has, ok := topic.Configs[name]
		if !ok {
			has = config.InheritedByTopic(name, s.Node.Config())
		}
		if has != asked[name] {
			return refusal.Errorf(refusal.Invalid,
				"the arguments of stream '%s' in vhost '%s' ask for %s=%s, but topic %s has %s", stream.Name, stream.VHost, name, asked[name], topic.Name, has)
		}
	}
	if n := stream.Partitions(); stream.Arguments["x-partitions"] != nil && int(n) != len(topic.Partitions) {
		return refusal.Errorf(refusal.Invalid, "stream '%s' in vhost '%s' asks for %s, but topic %s has %d",
			stream.Name, stream.VHost, humanize.Plural(n, "partition"), topic.Name, len(topic.Partitions))
	}
	return nil
}

// keepRecords gives a Kafka topic that is declared as a stream the unlimited retention of a new stream. It leaves a
// limit that the topic or the declaration sets, and a topic to which no client can write.
func (s *Topology) keepRecords(ctx context.Context, topic *meta.Topic, d Declare) error {
	writable := rules.Writable(topic, 0) == nil
	if topic.Queue != nil || topic.HoldsRegistry() || !writable {
		return nil
	}

	const unlimited = "-1"
	wanted := (&meta.Queue{Stream: true, Arguments: options.PlainTable(d.Arguments)}).TopicConfigs()
	changes := map[string]*string{}
	for _, name := range []string{"retention.ms", "retention.bytes"} {
		_, chosen := topic.Configs[name]
		if !chosen && wanted[name] == unlimited && config.InheritedByTopic(name, s.Node.Config()) != unlimited {
			changes[name] = new(unlimited)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	if d.KeepsSettings {
		return refusal.Errorf(refusal.Forbidden, "topic %s deletes old records, and only a user with AlterConfigs "+
			"on it can declare it as a stream without a limit: declare it passively, or set its %s", topic.Name,
			strings.Join(slices.Sorted(maps.Keys(changes)), " and "))
	}
	if d.DryRun {
		return nil
	}

	if err := s.Node.Admin.AlterConfigs(ctx, admin.ResourceTopic, topic.Name, changes, false); err != nil {
		return refusal.Of(err)
	}
	s.Log.Info("A topic was declared as a stream, and now keeps its records without a limit", "topic", topic.Name)
	return nil
}

// locked returns the error for a connection that does not own an exclusive queue.
func locked(q *meta.Queue) error {
	return refusal.Errorf(refusal.Locked, "cannot obtain exclusive access to locked queue '%s' in vhost '%s'. "+
		"It could be originally declared on another connection or the exclusive property value does not match that of the original declaration.", q.Name, q.VHost)
}

// CheckOwner refuses the use of another connection's exclusive queue.
func CheckOwner(topic *meta.Topic, owner string) error {
	if q := topic.Queue; q != nil && q.Exclusive && q.Owner != owner {
		return locked(q)
	}
	return nil
}

func quoted(v any) string { return fmt.Sprintf("'%v'", v) }

// described formats the value of an argument as RabbitMQ does.
func described(v any) string {
	switch v := v.(type) {
	case nil:
		return "none"
	case string:
		return fmt.Sprintf("the value '%s' of type 'longstr'", v)
	case int64:
		return fmt.Sprintf("the value '%d' of type 'long'", v)
	}
	return fmt.Sprintf("the value '%v'", v)
}
