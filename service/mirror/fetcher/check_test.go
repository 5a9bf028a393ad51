package fetcher

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

// The source has its topic ID and its leader epoch in all cases, so only the last copied batch can show a rollback.
func TestRuleM4LastBatchIsAlwaysCompared(t *testing.T) {
	// batch returns a batch with the offsets 0 and 1. With fewer than two values, it has been compacted.
	batch := func(timestamp int64, attributes byte, values ...string) []byte {
		const attributesAt, lastOffsetDeltaAt = 22, 26 // their lowest bytes
		var builder record.Builder
		for _, v := range values {
			builder.Add(timestamp, []byte(v), []byte(v))
		}
		b := builder.Build()
		b[attributesAt], b[lastOffsetDeltaAt] = attributes, 1
		b.SetLeaderEpoch(0)
		b.StampCRC()
		return b
	}
	const deleteHorizon = 64
	whole := batch(1, 0, "a", "b")
	for name, c := range map[string]struct {
		ours, theirs     []byte
		compacted, stops bool
	}{
		"equal":                   {ours: whole, theirs: whole},
		"other records":           {ours: whole, theirs: batch(1, 0, "x", "y"), stops: true},
		"other offsets":           {ours: whole, theirs: batchAt(1, "b"), stops: true},
		"written at another time": {ours: whole, theirs: batch(2, 0, "x", "y"), compacted: true, stops: true},
		// The copy's cleanup.policy does not show whether the source compacts, or once did.
		"removed by compaction":   {ours: whole},
		"partly compacted":        {ours: whole, theirs: batch(1, 0, "a")},
		"compacted on both sides": {ours: batch(2, 0, "b"), theirs: batch(1, 0, "a")},
		"given a delete horizon":  {ours: whole, theirs: batch(1, deleteHorizon, "a", "b")},
	} {
		t.Run(name, func(t *testing.T) {
			withSource(t, 1, nil, func(x *setup) {
				x.node.configure(func(t *config.Topic) { t.CleanupCompact = c.compacted })
				x.produce(0, "a", "b", "c")
				stop := x.answerFetches(2, c.ours)
				x.update()
				x.await(0, "the batch is copied", func(s Status) bool { return s.End == 2 })
				x.restart()
				stop()
				if c.stops { // A response that has no room for the batch does not end the comparison.
					stop = x.answerFetches(3, c.theirs[:30])
					x.update()
					time.Sleep(time.Second)
				}
				x.answerFetches(3, slices.Concat(c.theirs, batchAt(2, "c")))
				stop()
				x.update()
				s := x.await(0, "it is compared", func(s Status) bool { return s.End == 3 || s.IsStopped() })
				if strings.Contains(s.Stopped, "other records") != c.stops || (s.End == 2) != c.stops {
					x.t.Errorf("%+v", s)
				}
			})
		})
	}
}

func TestCopyContinuesIfTheSourceHasDeletedItsLastBatch(t *testing.T) {
	for _, retains := range []bool{false, true} {
		withSource(t, 1, nil, func(x *setup) {
			x.mirror.OwnRetention = retains
			x.produce(0, "a")
			x.update()
			x.awaitCopied()
			x.restart()
			testkit.Must(x.t, x.source.DeleteRecords(topicName, 0, 1))
			x.update()
			x.await(0, "the copy continues", func(s Status) bool { return s.Current })
			x.moveLeader(0)
			x.produce(0, "b")
			x.await(0, "nothing is lost", func(s Status) bool { return s.Current && s.End == 2 && s.Lost == nil })
		})
	}
}

// Only compaction explains an empty response. Otherwise the source may be reading its tiered storage.
func TestLastBatchThatTheSourceDoesNotReturn(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		withSource(t, 1, nil, func(x *setup) {
			x.node.configure(func(t *config.Topic) { t.CleanupCompact = compacted })
			x.produce(0, "a")
			x.update()
			x.awaitCopied()
			x.restart()
			stop := x.answerFetches(1, nil)
			x.update()
			x.await(0, "the copy continues or says why it waits", func(s Status) bool {
				return !s.IsStopped() && s.Current == compacted && (s.Error == "") == compacted
			})
			stop()
			x.awaitCopied()
		})
	}
}
