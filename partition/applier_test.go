package partition

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// randomLog returns a log of plain batches, transactions, markers, and commands that move the log start.
func randomLog(t *testing.T, seed uint64) *segment.Log {
	t.Helper()
	log, err := segment.Open(segment.Options{FS: crashfs.New(seed), Dir: "/log", Logger: slog.New(slog.DiscardHandler)})
	testkit.Must(t, err)
	t.Cleanup(log.Abandon)
	add := func(kind segment.Type, data []byte) {
		testkit.Must(t, log.Append([]segment.NewEntry{{Index: log.LastIndex() + 1, Term: 1, Type: kind, Data: data}}))
	}

	rnd := rand.New(rand.NewPCG(seed, 0))
	var next [3]int32 // each producer's next sequence number
	add(segment.Noop, nil)
	for range 40 {
		id := rnd.IntN(len(next))
		switch rnd.IntN(8) {
		case 0:
			add(segment.Command, encodeLogStart(rnd.Int64N(log.NextOffset()/2+1)))
		case 1, 2:
			add(segment.Batch, txnBatch(1, int64(id), 0, next[id], "x"))
			next[id]++
		case 3, 4, 5:
			add(segment.Batch, record.BuildControl(int64(id), 0, 1, rnd.IntN(2) == 0, 0))
		default:
			add(segment.Batch, batch(1+rnd.IntN(3), -1, 0, 0, "x"))
		}
	}
	return log
}

// withoutRaft returns the connected parts of a replica that has a log, but has applied nothing and never runs Raft.
func withoutRaft(log *segment.Log) *Partition {
	p := newPartition(Options{})
	p.log, p.records = log, log
	return p
}

// However a log is divided between a checkpoint and replays:
//   - the high watermark is the end of what is applied, and the last stable offset is not above it;
//   - the final state is the same.
func TestApplierReachesTheSameStateFromAnyCheckpoint(t *testing.T) {
	for seed := range uint64(50) {
		log := randomLog(t, seed)
		first, second := &withoutRaft(log).applier, &withoutRaft(log).applier
		last := log.LastIndex()
		for index := uint64(1); index <= last; index++ {
			testkit.Must(t, first.replay(index))
			e, err := log.Entry(index)
			testkit.Must(t, err)
			if hw, stable := first.HighWatermark(), first.LastStableOffset(); hw != e.NextOffset || stable > hw {
				t.Fatalf("seed %d: after entry %d the high watermark is %d (stable: %d), want %d",
					seed, index, hw, stable, e.NextOffset)
			}
			if index == 1+seed%last {
				_, body, err := first.capture(index)
				testkit.Must(t, err)
				c, err := decodeCheckpoint(body)
				testkit.Must(t, err)
				testkit.Must(t, second.load(c))
			}
		}

		testkit.Must(t, second.replay(last))
		_, want, err := first.capture(last)
		testkit.Must(t, err)
		_, got, err := second.capture(last)
		testkit.Must(t, err)
		if !bytes.Equal(got, want) || second.LastStableOffset() != first.LastStableOffset() {
			t.Fatalf("seed %d: the state from the checkpoint of entry %d differs from that of a whole replay",
				seed, 1+seed%last)
		}
	}
}

func TestApplierChecksThatAcknowledgedRecordsAreReadable(t *testing.T) {
	a := &withoutRaft(nil).applier
	o := &proposal{ticket: ticket{kind: kindBatch}, result: AppendResult{BaseOffset: 4}}
	a.raiseHighWatermark(4)
	mustViolate(t, "an answer before the high watermark rises", func() { a.checkReadable(o) })
	a.raiseHighWatermark(5)
	a.checkReadable(o)
}

// The FSM queues a proposal for min.insync.replicas before it raises the high watermark, and the loop may run between.
func TestProducerIsNotAnsweredBeforeItsBatchIsReadable(t *testing.T) {
	p := withoutRaft(randomLog(t, 1))
	w := &Pending{done: make(chan struct{})}
	p.pipeline.awaitISR(&proposal{ticket: ticket{kind: kindBatch}, minReplicas: 3, waiters: []*Pending{w}})
	if waits := p.completeAwaitingISR(time.Now()); !waits || w.state.Load() {
		t.Errorf("above the high watermark, the proposal waits: %t, and is answered: %t; want it to wait",
			waits, w.state.Load())
	}
}
