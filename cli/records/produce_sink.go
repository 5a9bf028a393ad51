package records

import (
	"context"
	"errors"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli/sender"
	"github.com/balsa-broker/balsa/client/operations"
)

// topicSink is the sender.Sink of balsa produce. It is also a hook and the logger of its client, whose final errors say
// nothing about earlier attempts.
type topicSink struct {
	client *kgo.Client
	topic  producedTopic
	pinned bool // some record named its partition

	// buffering is held while a round is handed to the client, and delays the responses. When a batch is rejected, the
	// client fails all records that it has for the partition. One that it received later would overtake them.
	buffering sync.Mutex
	lost      atomic.Bool  // a request of this round got no response
	throttled atomic.Bool  // a broker has applied a quota
	refusal   atomic.Value // the text of the last broker error that caused a retry in this round
}

func (s *topicSink) options() []kgo.Opt {
	return []kgo.Opt{
		kgo.WithLogger(s), kgo.WithHooks(s), kgo.AllowAutoTopicCreation(), kgo.UnknownTopicRetries(20),
		kgo.MaxBufferedRecords(2 * sender.WindowRecords), // Produce must not block while s.buffering is held.
		kgo.ProducerLinger(time.Second),                  // Each round ends with a flush.
		kgo.ProducerBatchMaxBytes(s.topic.maxBytes), kgo.BrokerMaxWriteBytes(1 << 30),
	}
}

func (s *topicSink) Doubtful(r *kgo.Record) bool { return s.topic.exceedsLimit(r) }

func (s *topicSink) Stalled(timeout time.Duration) error {
	refusal, _ := s.refusal.Load().(string)
	if refusal == "" && s.throttled.Load() {
		refusal = "a quota is exceeded; use a lower --rate or a longer --timeout"
	}
	return s.topic.timeoutError(timeout, refusal)
}

func (s *topicSink) Send(ctx context.Context, records []*kgo.Record, answer func(int, sender.Result)) {
	ctx = context.WithoutCancel(ctx) // Closing the client ends an abandoned round.
	s.lost.Store(false)
	s.refusal.Store("")
	var open sync.WaitGroup // Flush does not wait for records that the client itself rejects.
	open.Add(len(records))
	s.buffering.Lock()
	for i, r := range records {
		if r.Context == nil { // In a later attempt, r.Partition is the client's choice.
			s.pinned = s.pinned || r.Partition >= 0
			pin(ctx, r)
		}
		s.client.Produce(ctx, r, func(r *kgo.Record, err error) {
			answer(i, s.result(r, err, len(records) == 1))
			open.Done()
		})
	}
	s.buffering.Unlock()
	_ = s.client.Flush(ctx)
	open.Wait()
}

// result classifies the client's answer for a record. The client calls it for one record at a time.
func (s *topicSink) result(r *kgo.Record, err error, alone bool) sender.Result {
	if err == nil {
		s.topic.partitions = max(s.topic.partitions, r.Partition+1)
		return sender.Result{Outcome: sender.Stored}
	}
	if isAny(err, kerr.UnknownTopicOrPartition, kerr.UnknownTopicID) {
		err = sender.Deleted(err)
	}
	// These errors depend only on the records, so earlier attempts have failed too.
	invalid := isAny(err, kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.MessageTooLarge, kerr.RecordListTooLarge,
		kerr.CorruptMessage) || isMissingPartition(err)
	_, answered := errors.AsType[*kerr.Error](err)
	firstAttempt := !s.lost.Load() && s.refusal.Load() == ""
	switch {
	case invalid && alone:
		return sender.Result{Outcome: sender.Rejected, Err: s.topic.explain(r, err)}
	case invalid:
		return sender.Result{Outcome: sender.BatchRejected, Err: err}
	case alone && answered && firstAttempt && !errors.Is(err, kerr.UnknownServerError):
		return sender.Result{Outcome: sender.NotStored, Err: s.topic.explain(r, err)}
	}
	return sender.Result{Outcome: sender.Unknown, Err: operations.BrokerError(s.topic.name, err, "")}
}

// OnBrokerE2E implements kgo.HookBrokerE2E. The client calls it before it handles a response.
func (s *topicSink) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, request kgo.BrokerE2E) {
	if kmsg.Key(key) != kmsg.Produce {
		return
	}
	s.buffering.Lock()
	defer s.buffering.Unlock()
	if request.Err() != nil {
		s.lost.Store(true)
	}
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (s *topicSink) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) {
	s.throttled.Store(true)
}

func (*topicSink) Level() kgo.LogLevel { return kgo.LogLevelDebug }

var retryPattern = regexp.MustCompile(`retrying@[-0-9,]+\(([^)]*)`)

func (s *topicSink) Log(_ kgo.LogLevel, msg string, keyvals ...any) {
	if msg != "produced" {
		return
	}
	for _, v := range keyvals {
		text, _ := v.(string)
		if found := retryPattern.FindStringSubmatch(text); found != nil {
			s.refusal.Store(found[1])
		}
	}
}
