package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/operations"
)

// explain adds to an error why the record was refused, and what to change.
func (t *producedTopic) explain(err error, refusal string) error {
	var at *lineError
	silent := new(ackTimeoutError)
	switch {
	case errors.As(err, &at) && at.record != nil && strings.Contains(at.err.Error(), "invalid record partitioning choice"):
		hint := ""
		if t.explicitPartitions {
			hint = "; create the topic with more partitions, or spread the records anew with --partition -1"
		}
		return fmt.Errorf("line %d: %s has no partition %d%s", at.line, t.name, at.record.Partition, hint)
	case errors.As(err, &at) && at.record != nil:
		return fmt.Errorf("line %d: %w", at.line, operations.BrokerError(t.name, at.err, t.cause(at)))
	case errors.As(err, &silent) && refusal != "":
		if strings.HasPrefix(refusal, kerr.NotEnoughReplicas.Message) && t.inSync != "" {
			refusal += fmt.Sprintf("; %s needs %s in sync (min.insync.replicas), see balsa topic describe %s", t.name, t.inSync, t.name)
		}
		if strings.HasPrefix(refusal, kerr.KafkaStorageError.Message) {
			refusal += "; its disk may be full, see balsa cluster status"
		}
		return fmt.Errorf("%w; the broker answers: %s", err, refusal)
	}
	return err
}

// cause describes why a record was refused. It returns "" if the error's own text is enough.
func (t *producedTopic) cause(at *lineError) string {
	r := at.record
	switch {
	case errors.Is(at.err, kerr.MessageTooLarge):
		return fmt.Sprintf("a record of %d bytes is too large, a batch may have %d (max.message.bytes)", len(r.Key)+len(r.Value), t.maxBytes)
	case errors.Is(at.err, kerr.InvalidRecord) && t.compacted && r.Key == nil:
		return "the topic is compacted, and a record without a key cannot be; give one with --key-separator or --key"
	case errors.Is(at.err, kerr.InvalidTimestamp):
		return fmt.Sprintf("the record is of %s, which is too far from now for the topic (message.timestamp.before.max.ms and after.max.ms)", r.Timestamp.UTC().Format("2006-01-02T15:04:05Z"))
	}
	return ""
}

// retryLog reads the client's log, and keeps the last error after which the client tried again. The client's own error says only that time is over.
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
