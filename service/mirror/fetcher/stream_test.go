package fetcher

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestMissingEndOfLogIsExplainedAndNotSkipped(t *testing.T) {
	for _, compacted := range []bool{true, false} {
		withSource(t, 1, nil, func(x *setup) {
			x.node.configure(func(c *config.Topic) { c.CleanupCompact = compacted })
			x.produce(0, "a")
			x.update()
			x.awaitCopied()
			last := x.sourceBatches(x.client(), 0)[0]
			stop := x.answerFetches(2, nil)
			explained := func(s Status) bool {
				return s.IsStopped() == compacted && s.End == 1 &&
					strings.Contains(s.Stopped+s.Error, "no records for offsets 1 to 1")
			}
			x.await(0, "the wait is explained", explained)
			stopRepeating := x.answerFetches(2, last) // as when the last batch is fetched to be compared
			stop()
			time.Sleep(starvedAfter)
			if s := x.status(0); !explained(s) {
				x.t.Errorf("%+v", s)
			}
			stopRepeating()
			x.produce(0, "b")
			x.awaitCopied()
		})
	}
}

func TestCopyWithOwnRetentionKeepsWhatTheSourceDeletes(t *testing.T) {
	withSource(t, 1, nil, func(x *setup) {
		x.mirror.OwnRetention = true
		x.produce(0, "a", "b")
		testkit.Must(x.t, x.source.DeleteRecords(topicName, 0, 1))
		x.update()
		x.awaitCopied()
		testkit.Must(x.t, x.source.DeleteRecords(topicName, 0, 2))
		x.produce(0, "c")
		x.await(0, "the record is copied", func(s Status) bool { return s.End == 3 })

		x.restart()
		x.produce(0, "lost", "e")
		testkit.Must(x.t, x.source.DeleteRecords(topicName, 0, 4))
		x.update()
		if s := x.awaitStopped(0, "deleted offsets 3 to 3"); s.Start != 1 || s.End != 3 {
			x.t.Errorf("%+v", s)
		}
		x.mirror.OwnRetention = false
		x.update()
		x.awaitCopied()
	})
}
