package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/config"
)

// producedTopic holds the settings that decide which records a topic accepts.
type producedTopic struct {
	name               string
	maxBytes           int32 // max.message.bytes: a larger batch is refused as a whole
	compacted          bool
	holdsRegistry      bool
	isQueue            bool
	mirror             string   // the mirror of which the topic is a copy, or empty
	validates          []string // "key" and "value", if they need a registered schema
	inSync             string   // min.insync.replicas
	explicitPartitions bool     // each record names its partition
	missing            bool     // the topic did not exist
	partitions         int32    // a lower bound
	// pastMillis and futureMillis limit the distance of a timestamp from the current time, unless appendTime is set.
	pastMillis, futureMillis int64
	appendTime               bool
	// retentionMillis is the age at which the topic deletes records. It is negative if it does not, or is unknown.
	retentionMillis int64
}

// produceTopic fetches the topic's settings. For a topic that does not exist yet, it uses the brokers'
// message.max.bytes. If neither is available, it uses the default limit of Kafka clients.
func produceTopic(c *cli.Context, topic string) (producedTopic, error) {
	t := producedTopic{name: topic, maxBytes: 1_000_012, pastMillis: math.MaxInt64, futureMillis: math.MaxInt64}
	cl, err := base.Connect(c)
	if err != nil {
		return t, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	adm := kadm.NewClient(cl)
	metadata, _ := adm.Metadata(ctx, topic)
	t.partitions = int32(len(metadata.Topics[topic].Partitions))
	t.missing = errors.Is(metadata.Topics[topic].Err, kerr.UnknownTopicOrPartition)
	var configs kadm.ResourceConfigs
	if t.missing && len(metadata.Brokers) > 0 {
		configs, _ = adm.DescribeBrokerConfigs(ctx, metadata.Brokers[0].NodeID)
	} else {
		configs, _ = adm.DescribeTopicConfigs(ctx, topic)
	}
	values := map[string]string{}
	for _, r := range configs {
		for _, k := range r.Configs {
			values[strings.TrimPrefix(k.Key, "log.")] = k.MaybeValue()
		}
	}
	t.adopt(values)
	return t, nil
}

// adopt reads the settings of a topic, or those of a broker without their prefix "log.".
func (t *producedTopic) adopt(values map[string]string) {
	maxBytes := cmp.Or(values["max.message.bytes"], values["message.max.bytes"])
	if n, err := strconv.ParseInt(maxBytes, 10, 32); err == nil {
		t.maxBytes = int32(min(max(n, 1<<10), 1<<30))
	}
	_, _ = fmt.Sscan(values["message.timestamp.before.max.ms"], &t.pastMillis)
	_, _ = fmt.Sscan(values["message.timestamp.after.max.ms"], &t.futureMillis)
	t.appendTime = values["message.timestamp.type"] == "LogAppendTime"
	t.compacted = strings.Contains(values["cleanup.policy"], "compact")
	t.retentionMillis = retentionOf(values)

	for _, part := range []string{"key", "value"} {
		if strings.EqualFold(values["confluent."+part+".schema.validation"], "true") {
			t.validates = append(t.validates, part)
		}
	}
	t.holdsRegistry = strings.EqualFold(values["balsa.schema.registry"], "true")
	t.isQueue = values["balsa.queue"] != ""
	t.mirror = values[config.MirrorName]
	t.inSync = values["min.insync.replicas"]
}

// retentionOf returns producedTopic.retentionMillis for the values of adopt.
func retentionOf(values map[string]string) int64 {
	// A queue deletes no message for its age, and neither does a restored topic that is on hold.
	hold, _ := config.HoldOf(values)
	if !strings.Contains(values["cleanup.policy"], "delete") || values["balsa.queue"] != "" || hold != config.HoldNone {
		return -1
	}
	for _, unit := range []struct {
		name   string
		millis int64
	}{{"ms", 1}, {"minutes", 60_000}, {"hours", 3_600_000}} {
		if n, err := strconv.ParseInt(values["retention."+unit.name], 10, 64); err == nil {
			return n * unit.millis
		}
	}
	return -1
}

// checkAge returns an error for a record that retention would delete although it has just been acknowledged.
func (t *producedTopic) checkAge(r *kgo.Record) error {
	if r.Timestamp.IsZero() || t.appendTime || t.retentionMillis <= 0 ||
		time.Now().UnixMilli()-r.Timestamp.UnixMilli() <= t.retentionMillis {
		return nil
	}
	return fmt.Errorf("the timestamp %s is older than the retention.ms of %s, so the record could be deleted "+
		"within minutes; raise retention.ms, or remove the timestamp", r.Timestamp.UTC().Format(time.RFC3339), t.name)
}

// exceedsLimit reports whether the size, partition or timestamp of a record appears to be outside the topic's limits.
func (t *producedTopic) exceedsLimit(r *kgo.Record) bool {
	const batchOverhead, headerOverhead = 100, 10 // upper bounds
	size := batchOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	var age int64
	if !r.Timestamp.IsZero() && !t.appendTime {
		age = time.Now().UnixMilli() - r.Timestamp.UnixMilli()
	}
	return size > int(t.maxBytes) || r.Partition >= t.partitions || age > t.pastMillis || -age > t.futureMillis
}

// isMissingPartition recognizes an error of the client that has no type.
func isMissingPartition(err error) bool {
	return strings.Contains(err.Error(), "invalid record partitioning choice")
}

// explain adds the reason for a rejected record to an error, with a hint on what to change.
func (t *producedTopic) explain(r *kgo.Record, err error) error {
	if !isMissingPartition(err) {
		return operations.BrokerError(t.name, err, t.cause(r, err))
	}
	hint := ""
	if t.explicitPartitions {
		hint = "; create the topic with more partitions, or repartition the records with --partition -1"
	}
	return fmt.Errorf("%s has no partition %d%s", t.name, r.Partition, hint)
}

// timeoutError explains why no acknowledgement came in time. refusal is the broker's last answer, or "".
func (t *producedTopic) timeoutError(timeout time.Duration, refusal string) error {
	text := fmt.Sprintf("no record was acknowledged for %v", timeout)
	if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) && t.mirror != "" {
		refusal = operations.WhyReadOnly(t.mirror, kerr.NotEnoughReplicas)
	}
	if refusal != "" {
		text += "; the broker answers: " + refusal
	}
	if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) && t.isQueue {
		text += "; the queue may be full, see balsa queue describe"
	} else if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) && t.inSync != "" {
		text += fmt.Sprintf("; %s needs %s in sync (min.insync.replicas), see balsa topic describe %s",
			t.name, t.inSync, t.name)
	}
	if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) && len(t.validates) > 0 {
		text += "; the topic also needs the schema registry, see balsa schema list"
	}
	if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) {
		text += "; its virtual host may be at a storage limit, see balsa usage"
	}
	if strings.HasPrefix(refusal, kerr.KafkaStorageError.Message) {
		text += "; its disk may be full, see balsa cluster status"
	}
	return operations.Reworded(text, kgo.ErrRecordTimeout)
}

// cause describes why a record was refused. It returns "" if the error's own text is enough.
func (t *producedTopic) cause(r *kgo.Record, err error) string {
	switch {
	case t.mirror != "" && (errors.Is(err, kerr.PolicyViolation) || errors.Is(err, kerr.InvalidRecord)):
		return operations.WhyReadOnly(t.mirror, kerr.PolicyViolation) // It would refuse a valid record too.
	case errors.Is(err, kerr.MessageTooLarge) && !t.exceedsLimit(r): // The limit has changed, or could not be read.
		return fmt.Sprintf("a record of %d bytes is too large for max.message.bytes", len(r.Key)+len(r.Value))
	case errors.Is(err, kerr.MessageTooLarge):
		return fmt.Sprintf("a record of %d bytes is too large, a batch may have %d (max.message.bytes)",
			len(r.Key)+len(r.Value), t.maxBytes)
	case errors.Is(err, kerr.InvalidRecord) && t.compacted && r.Key == nil:
		return "the topic is compacted, so every record needs a key; use --key-separator, --key or --key-column"
	case errors.Is(err, kerr.InvalidRecord) && len(t.validates) > 0:
		return fmt.Sprintf("each %s needs a schema that is registered under the topic's subject; use --%s-schema",
			strings.Join(t.validates, " and "), strings.Join(t.validates, "-schema and --"))
	case errors.Is(err, kerr.PolicyViolation) && t.holdsRegistry:
		return "the topic holds the schema registry; use balsa schema register or balsa schema import"
	case errors.Is(err, kerr.InvalidTimestamp):
		return fmt.Sprintf("the timestamp %s is too far from the current time for this topic "+
			"(message.timestamp.before.max.ms and after.max.ms)", r.Timestamp.UTC().Format("2006-01-02T15:04:05Z"))
	}
	return ""
}

// whyNotCreated returns the reason why a topic was not created automatically, or nil if that is unknown. The metadata
// has only an error code, whereas the dry run of a creation has a message that names the limit.
func whyNotCreated(c *cli.Context, cl *kgo.Client, topic string) error {
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	answers, _ := kadm.NewClient(cl).ValidateCreateTopics(ctx, -1, -1, nil, topic)
	if answer := answers[topic]; errors.Is(answer.Err, kerr.PolicyViolation) {
		return operations.BrokerError(topic+" does not exist, and cannot be created", answer.Err, answer.ErrMessage)
	}
	return nil
}
