package share

import (
	"context"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

func TestRejectionIsConfirmedWhileTheDeadLetterTopicHangs(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.createTopic("dlq.t", map[string]string{takesLetters: "true"})
	w.set("errors.deadletterqueue.topic.name", "dlq.t")
	recovered := make(chan struct{})
	w.brokers[0].store = func(ctx context.Context, key meta.PartitionKey, b record.Batch) error {
		select {
		case <-recovered:
			return w.store(ctx, key, b)
		case <-w.ctx.Done():
			return w.ctx.Err()
		}
	}
	w.produce(numbers(3)...)
	c := w.session("g")
	w.gets(c, upTo(3), Acquired{0, 2, 1})
	testkit.Must(t, w.ack(c, Ack{0, 0, Reject}, Ack{1, 1, Accept}))
	c.s.letterWait = 10 * hangs // only the first rejection waits
	testkit.Must(t, w.ack(c, Ack{2, 2, Reject}))
	w.stands("g", 0, 2)
	close(recovered)
	testkit.Until(t, "the letters", func() bool { return w.written() == "0:v0 2:v2" })
}
