package records

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/cluster/operations"
)

// producedTopic holds the settings that decide which records a topic accepts.
type producedTopic struct {
	name               string
	maxBytes           int32 // max.message.bytes: a larger batch is refused as a whole
	compacted          bool
	holdsRegistry      bool
	validates          []string // "key" and "value", if they need a registered schema
	inSync             string   // min.insync.replicas
	explicitPartitions bool     // each record names its partition
}

// produceTopic fetches the topic's settings. For a topic that does not exist yet, it uses the brokers'
// message.max.bytes. If neither is available, it uses the default limit of Kafka clients.
func produceTopic(c *cli.Context, topic string) (producedTopic, error) {
	t := producedTopic{name: topic, maxBytes: 1_000_012}
	cl, err := base.Connect(c)
	if err != nil {
		return t, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	adm := kadm.NewClient(cl)
	configs, _ := adm.DescribeTopicConfigs(ctx, topic)
	if r, _ := configs.On(topic, nil); errors.Is(r.Err, kerr.UnknownTopicOrPartition) {
		if brokers, _ := adm.ListBrokers(ctx); len(brokers) > 0 {
			configs, _ = adm.DescribeBrokerConfigs(ctx, brokers[0].NodeID)
		}
	}
	for _, r := range configs {
		for _, k := range r.Configs {
			switch k.Key {
			case "max.message.bytes", "message.max.bytes":
				if n, err := strconv.ParseInt(k.MaybeValue(), 10, 32); err == nil {
					t.maxBytes = int32(min(max(n, 1<<10), 1<<30))
				}
			case "cleanup.policy":
				t.compacted = strings.Contains(k.MaybeValue(), "compact")
			case "confluent.key.schema.validation", "confluent.value.schema.validation":
				if strings.EqualFold(k.MaybeValue(), "true") {
					t.validates = append(t.validates, strings.Split(k.Key, ".")[1])
				}
			case "balsa.schema.registry":
				t.holdsRegistry = strings.EqualFold(k.MaybeValue(), "true")
			case "min.insync.replicas":
				t.inSync = k.MaybeValue()
			}
		}
	}
	return t, nil
}

// explain adds the reason for a rejected record to an error, with a hint on what to change.
func (t *producedTopic) explain(err error, refusal string) error {
	var at *recordio.LineError
	silent := new(ackTimeoutError)
	switch {
	case errors.As(err, &at) && at.Record != nil &&
		strings.Contains(at.Err.Error(), "invalid record partitioning choice"):
		hint := ""
		if t.explicitPartitions {
			hint = "; create the topic with more partitions, or repartition the records with --partition -1"
		}
		return fmt.Errorf("%s: %s has no partition %d%s", at.Where(), t.name, at.Record.Partition, hint)
	case errors.As(err, &at) && at.Record != nil:
		return fmt.Errorf("%s: %w", at.Where(), operations.BrokerError(t.name, at.Err, t.cause(at)))
	case errors.As(err, &silent) && refusal != "":
		if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) && t.inSync != "" {
			refusal += fmt.Sprintf("; %s needs %s in sync (min.insync.replicas), see balsa topic describe %s",
				t.name, t.inSync, t.name)
		}
		if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) && len(t.validates) > 0 {
			refusal += "; the topic also needs the schema registry, see balsa schema list"
		}
		if strings.HasPrefix(refusal, kerr.KafkaStorageError.Message) {
			refusal += "; its disk may be full, see balsa cluster status"
		}
		return fmt.Errorf("%w; the broker answers: %s", err, refusal)
	}
	return err
}

// cause describes why a record was refused. It returns "" if the error's own text is enough.
func (t *producedTopic) cause(at *recordio.LineError) string {
	r := at.Record
	switch {
	case errors.Is(at.Err, kerr.MessageTooLarge):
		return fmt.Sprintf("a record of %d bytes is too large, a batch may have %d (max.message.bytes)",
			len(r.Key)+len(r.Value), t.maxBytes)
	case errors.Is(at.Err, kerr.InvalidRecord) && t.compacted && r.Key == nil:
		return "the topic is compacted, so every record needs a key; use --key-separator or --key"
	case errors.Is(at.Err, kerr.InvalidRecord) && len(t.validates) > 0:
		return fmt.Sprintf("each %s needs a schema that is registered under the topic's subject; use --%s-schema",
			strings.Join(t.validates, " and "), strings.Join(t.validates, "-schema and --"))
	case errors.Is(at.Err, kerr.PolicyViolation) && t.holdsRegistry:
		return "the topic holds the schema registry; use balsa schema register or balsa schema import"
	case errors.Is(at.Err, kerr.InvalidTimestamp):
		return fmt.Sprintf("the timestamp %s is too far from the current time for this topic "+
			"(message.timestamp.before.max.ms and after.max.ms)", r.Timestamp.UTC().Format("2006-01-02T15:04:05Z"))
	}
	return ""
}

// retryLog is a kgo.Logger that remembers the last broker error that caused a retry. It is needed because the client's
// final error reports only a timeout.
type retryLog struct {
	mu     sync.Mutex
	answer string
}

func (*retryLog) Level() kgo.LogLevel { return kgo.LogLevelDebug }

var retryPattern = regexp.MustCompile(`retrying@[-0-9,]+\(([^)]*)`)

func (l *retryLog) Log(_ kgo.LogLevel, msg string, keyvals ...any) {
	if msg != "produced" {
		return
	}
	for _, v := range keyvals {
		if s, ok := v.(string); ok {
			if found := retryPattern.FindStringSubmatch(s); found != nil {
				l.mu.Lock()
				l.answer = found[1]
				l.mu.Unlock()
			}
		}
	}
}

func (l *retryLog) last() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.answer
}
