package partition

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

const spillDir = "/data/temporary"

// memoryQueue is an in-memory partition with its ledger and its settings.
type memoryQueue struct {
	*Partition
	t        *testing.T
	ledger   *tally
	settings config.Topic
}

func newMemoryPool(partitionBytes, brokerBytes int64) (*MemoryPool, *crashfs.FS) {
	disk := crashfs.New(1)
	pool := memory.NewPool(cmp.Or(brokerBytes, memory.Unlimited))
	o := MemoryOptions{FS: disk, Dir: spillDir, PartitionBytes: partitionBytes, Memory: pool}
	return NewMemoryPool(o), disk
}

func openMemoryQueue(t *testing.T, pool *MemoryPool) *memoryQueue {
	q := &memoryQueue{t: t, ledger: &tally{}, settings: config.Topic{CleanupDelete: true, RetentionBytes: -1}}
	q.Partition = OpenMemory(Options{Machine: q.ledger, Config: func() config.Topic { return q.settings }}, pool)
	t.Cleanup(q.Discard)
	return q
}

// batchWith returns a batch of count records with this value.
func batchWith(timestamp int64, count int, value []byte) record.Batch {
	var b record.Builder
	for range count {
		b.Add(timestamp, nil, value)
	}
	return b.Build()
}

func (q *memoryQueue) add(b record.Batch) record.Batch {
	q.t.Helper()
	testkit.Must(q.t, q.Append(b, -1, 0).Result().Err)
	return b
}

func (q *memoryQueue) settle(offset int64) {
	q.t.Helper()
	testkit.Must(q.t, q.ProposeIn(MemoryEpoch, settleTo(offset), 0).Result().Err)
}

// fetch reads like a Kafka consumer, from an offset to the end.
func (q *memoryQueue) fetch(offset int64, maxBytes int) (data []byte) {
	q.t.Helper()
	for offset < q.HighWatermark() {
		r, err := q.Read(ReadRequest{
			Offset: offset, CurrentEpoch: MemoryEpoch, LastFetchedEpoch: -1, MaxBytes: maxBytes, MinOne: true,
		})
		testkit.Must(q.t, err)
		for _, part := range r.Ranges {
			for pos := 0; pos < part.Len; pos += 1000 { // the pieces begin anywhere in a batch
				piece := make([]byte, min(1000, part.Len-pos))
				_, err := part.File.ReadAt(piece, part.Pos+int64(pos))
				testkit.Must(q.t, err)
				data = append(data, piece...)
			}
			offset = part.NextOffset
		}
		r.Release()
	}
	return data
}

// checkReplays checks that a replay from each checkpoint yields the current ledger.
func (q *memoryQueue) checkReplays() {
	q.t.Helper()
	if len(q.Checkpoints()) == 0 && q.Applied() > 0 {
		q.t.Fatal("there is no checkpoint")
	}
	for _, index := range q.Checkpoints() {
		state, err := q.LedgerAt(index)
		testkit.Must(q.t, err)
		past := &tally{}
		testkit.Must(q.t, past.Restore(state))
		testkit.Must(q.t, q.ReplayLedger(index, q.Applied(), func(e segment.Entry, command []byte) bool {
			e.Size = 0
			past.Apply(e, command)
			return true
		}))
		if got, want := past.Snapshot(), q.ledger.Snapshot(); !bytes.Equal(got, want) {
			q.t.Fatalf("the replay from entry %d yields %s, want %s", index, got, want)
		}
	}
}

// Three queues share a small pool. Whatever they append and settle, each unsettled record can be read by offset and by
// time, the ledger can be replayed, the limits hold, nothing is synced, and closing the queues frees everything.
func TestMemoryPartitionsAreLikeSlices(t *testing.T) {
	const partitionBytes, brokerBytes = 100 << 10, 200 << 10
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 0))
		pool, disk := newMemoryPool(partitionBytes, brokerBytes)
		queues := []*memoryQueue{openMemoryQueue(t, pool), openMemoryQueue(t, pool), openMemoryQueue(t, pool)}
		models := make([][]record.Batch, len(queues))
		spilled := false
		for step := range int64(1500) {
			i := random.IntN(len(queues))
			q, unsettled := queues[i], models[i]
			switch n := random.IntN(100); {
			case n < 70:
				size := []int{0, 10, 10, 300, 300, 300, 5000, 5000, 40_000}[random.IntN(9)]
				b := batchWith(step, 1+random.IntN(3), bytes.Repeat([]byte{byte(step)}, size))
				models[i] = append(unsettled, q.add(b))
			case n < 72:
				_, err := q.Retain(t.Context())
				testkit.Must(t, err)
			case len(unsettled) == 0:
				q.checkReplays()
			case n < 74:
				q.settle(q.HighWatermark())
				models[i] = nil
			case n < 88:
				q.settle(unsettled[0].NextOffset())
				models[i] = unsettled[1:]
			case n < 98:
				want := unsettled[random.IntN(len(unsettled))]
				got, err := q.ReadBatch(want.LastOffset(), q.HighWatermark(), nil)
				if err != nil || !bytes.Equal(got, want) {
					t.Fatalf("seed %d: the batch at offset %d differs: %v", seed, want.LastOffset(), err)
				}
				if offset, _, _, err := q.OffsetForTime(t.Context(), want.MaxTimestamp()); offset != want.BaseOffset() {
					t.Fatalf("seed %d: the time of offset %d is found at %d: %v", seed, want.BaseOffset(), offset, err)
				}
				latest := unsettled[len(unsettled)-1].BaseOffset()
				if offset, _, _, err := q.OffsetForMaxTime(t.Context()); offset != latest {
					t.Fatalf("seed %d: the latest time is at offset %d: %v", seed, offset, err)
				}
			default:
				var want []byte
				for _, b := range unsettled {
					want = append(want, b...)
				}
				if !bytes.Equal(q.fetch(unsettled[0].BaseOffset(), random.IntN(200_000)), want) {
					t.Fatalf("seed %d: a fetch differs from what was appended", seed)
				}
				q.checkReplays()
			}
			memory, files := pool.Usage()
			if q.records.(*memoryLog).inMemory > partitionBytes || memory > brokerBytes+int64(len(queues))*guaranteedBytes {
				t.Fatalf("seed %d: the queue has %d bytes in memory, and the pool %d", seed, q.records.(*memoryLog).inMemory, memory)
			}
			spilled = spilled || files > 0
		}
		for _, q := range queues {
			testkit.Must(t, q.Close())
		}
		left, _ := disk.ReadDir(spillDir)
		if memory, files := pool.Usage(); !spilled || memory != 0 || files != 0 || len(left) > 0 || disk.Syncs() > 0 {
			t.Fatalf("seed %d: used files: %v; %d syncs; %d bytes of memory and %d bytes in %d files are left",
				seed, spilled, disk.Syncs(), memory, files, len(left))
		}
	}
}

func TestMemoryPartitionThatKeepsUpNeedsNoFile(t *testing.T) {
	pool, disk := newMemoryPool(0, 0)
	q := openMemoryQueue(t, pool)
	for i := range 1000 {
		q.add(batchWith(0, 1, bytes.Repeat([]byte{byte(i)}, 10_000)))
		q.settle(q.HighWatermark())
	}
	if _, err := disk.Stat(spillDir); err == nil {
		t.Error("a file was written")
	}
	if kept := q.HighWatermark() - q.LogStart(); kept < 50 {
		t.Errorf("Kafka consumers can read only the last %d records", kept)
	}
	_, err := q.Retain(t.Context())
	testkit.Must(t, err)
	if memory, _ := pool.Usage(); memory > guaranteedBytes || q.LogStart() != q.HighWatermark() {
		t.Errorf("after retention, %d bytes are left from offset %d", memory, q.LogStart())
	}
	if _, err := q.Read(ReadRequest{CurrentEpoch: -1, LastFetchedEpoch: -1}); !errors.Is(err, ErrOffsetOutOfRange) {
		t.Errorf("a fetch below the log start: %v", err)
	}
}

func TestMemoryPartitionKeepsSettledRecordsForTheRetentionTime(t *testing.T) {
	pool, _ := newMemoryPool(10_000, 0)
	q := openMemoryQueue(t, pool)
	q.settings.RetentionTime = time.Hour
	for _, age := range []time.Duration{2 * time.Hour, 0} {
		for range 100 {
			q.add(batchWith(time.Now().Add(-age).UnixMilli(), 1, make([]byte, 2000)))
			q.settle(q.HighWatermark())
		}
	}
	if q.LogStart() != 0 {
		t.Fatalf("the log starts at offset %d before retention has run", q.LogStart())
	}
	_, err := q.Retain(t.Context())
	if err != nil || q.LogStart() != 100 {
		t.Fatalf("the log starts at offset %d, want 100: %v", q.LogStart(), err)
	}
	q.settings.RetentionBytes = 50_000
	_, err = q.Retain(t.Context())
	if size := q.Summary().Size; err != nil || size < 50_000 || size > 55_000 {
		t.Fatalf("%d bytes are left under a limit of 50,000: %v", size, err)
	}
}

func TestMemoryPartitionsShareEqualRecords(t *testing.T) {
	pool, _ := newMemoryPool(0, 0)
	const size = 100_000
	for range 100 {
		q := openMemoryQueue(t, pool)
		b := q.add(batchWith(0, 1, make([]byte, size)))
		want := bytes.Clone(b)
		clear(b) // the caller may reuse its buffer
		if !bytes.Equal(q.fetch(0, 1), want) {
			t.Fatal("the stored batch differs")
		}
	}
	if memory, _ := pool.Usage(); memory > 2*size {
		t.Errorf("100 copies of %d bytes take %d bytes", size, memory)
	}
}

func TestMemoryPartitionOnAFullDiskRefusesOnlyRecords(t *testing.T) {
	pool, disk := newMemoryPool(10_000, 0)
	q := openMemoryQueue(t, pool)
	disk.SetSpace(1)
	var stored []byte
	for {
		b := batchWith(0, 1, make([]byte, 1000))
		if err := q.Append(b, -1, 0).Result().Err; errors.Is(err, ErrDiskFull) {
			break
		} else if err != nil || len(stored) > 10_000 {
			t.Fatalf("%d bytes are stored: %v", len(stored), err)
		}
		stored = append(stored, b...)
	}
	for range 100 {
		q.settle(0)
	}
	if !bytes.Equal(q.fetch(0, 1), stored) {
		t.Fatal("the stored records differ")
	}
	q.settle(q.HighWatermark())
	q.add(batchWith(0, 1, make([]byte, 1000)))
	q.checkReplays()
}

func TestMemoryPartitionDetectsACorruptFile(t *testing.T) {
	pool, disk := newMemoryPool(10_000, 0)
	q := openMemoryQueue(t, pool)
	q.add(batchWith(0, 1, make([]byte, 100_000)))
	last := q.add(batchWith(0, 1, nil))
	testkit.Must(t, disk.Flip(pool.path(1), 500, 1))
	if _, err := q.ReadBatch(0, 1, nil); !errors.Is(err, ErrStorage) {
		t.Errorf("reading the corrupt batch: %v", err)
	}
	if !bytes.Equal(q.fetch(1, 1), last) {
		t.Error("the next batch differs")
	}
}

func TestMemoryPartitionChecksProducersAndTransactions(t *testing.T) {
	pool, _ := newMemoryPool(0, 0)
	q := openMemoryQueue(t, pool)
	send := func(id int64, sequence int32, attributes int16, guard TxnGuard) AppendResult {
		b := batchWith(0, 1, nil)
		b.Seal(attributes, 1, 0, 0, id, 0, sequence)
		return q.AppendTxn(b, -1, guard, 0).Result()
	}
	const transactional = 16
	for i, step := range []struct {
		got    AppendResult
		offset int64
		err    error
	}{
		{send(1, 0, 0, TxnGuard{}), 0, nil},
		{send(1, 1, 0, TxnGuard{}), 1, nil},
		{send(1, 0, 0, TxnGuard{}), 0, nil}, // a duplicate
		{send(1, 5, 0, TxnGuard{}), -1, ErrOutOfOrderSequence},
		{send(2, 0, transactional, TxnGuard{}), -1, ErrInvalidTxnState},
		{send(2, 0, transactional, q.BeginTxnVerification(2, 0)), 2, nil},
		{q.ProposeIn(MemoryEpoch+1, settleTo(0), 0).Result(), -1, ErrNotLeader},
	} {
		if step.got.BaseOffset != step.offset || !errors.Is(step.got.Err, step.err) {
			t.Errorf("step %d: offset %d, %v; want %d, %v", i, step.got.BaseOffset, step.got.Err, step.offset, step.err)
		}
	}
	if q.LastStableOffset() != 2 {
		t.Errorf("the last stable offset is %d during the transaction", q.LastStableOffset())
	}
	testkit.Must(t, q.AppendMarker(t.Context(), Marker{ProducerID: 2}, 0).Result().Err)
	want := fmt.Sprint([]AbortedTxn{{2, 2}})
	for _, find := range []func(int64, int64) ([]AbortedTxn, error){q.AbortedTxns, q.search.walkAborted} {
		if got, err := find(0, 4); err != nil || fmt.Sprint(got) != want || q.LastStableOffset() != 4 {
			t.Errorf("aborted transactions: %v, want %s: %v", got, want, err)
		}
	}
}

// Readers run while the writer moves blocks to files and deletes them. They get the right batch, or learn that it was
// deleted.
func TestMemoryPartitionIsReadWhileItChanges(t *testing.T) {
	pool, _ := newMemoryPool(20_000, 0)
	q := openMemoryQueue(t, pool)
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for offset := int64(0); ; {
				changed := q.Changed()
				offset = max(offset, q.LogStart())
				b, err := q.ReadBatch(offset, q.HighWatermark(), nil)
				switch {
				case err == nil && b.BaseOffset() == offset && b.CRCValid():
					offset++
				case errors.Is(err, ErrOffsetOutOfRange):
					<-changed
				case q.life.isClosing():
					return
				default:
					t.Errorf("reading offset %d: %v", offset, err)
					return
				}
			}
		})
	}
	for i := range int64(2000) {
		q.add(batchWith(i, 1, make([]byte, 1000)))
		if i%50 == 0 {
			q.settle(max(i-30, 0))
		}
	}
	testkit.Must(t, q.Close())
	readers.Wait()
	if err := q.Append(batchWith(0, 1, nil), -1, 0).Result().Err; !errors.Is(err, ErrClosed) {
		t.Errorf("an append after Close: %v", err)
	}
}

// Everything that the layers above ask of a partition must work without a Raft group and a segment log.
func TestMemoryPartitionDescribesItself(t *testing.T) {
	pool, _ := newMemoryPool(0, 0)
	q := openMemoryQueue(t, pool)
	q.settings.MinInsyncReplicas = 1
	q.add(batchWith(0, 3, nil))
	testkit.Must(t, q.VerifyLeader(t.Context()))
	backlogs, err := q.Followers().Backlogs()
	testkit.Must(t, err)
	_, followers := q.ReadReplicas(0, -1)
	epoch, end, err := q.EpochEnd(t.Context(), MemoryEpoch)
	testkit.Must(t, err)
	s := q.Status()
	if !s.Serving || s.State != "leader" || s.LogEnd != 3 || s.Size == 0 || len(q.Followers().InSync()) != 1 ||
		!q.Summary().Leading || len(backlogs)+len(followers) > 0 || epoch != MemoryEpoch || end != 3 ||
		q.EpochAt(1) != MemoryEpoch {
		t.Errorf("%+v; epoch %d ends at %d", s, epoch, end)
	}
	q.settle(2)
	if start, err := q.DeleteRecords(t.Context(), 2); start != 2 || err != nil {
		t.Errorf("DeleteRecords moved the log start to %d: %v", start, err)
	}
}

// Other queues change the pool's usage at any moment, also between two checks of one append.
func TestMemoryPartitionLosesNothingWhileOthersFillThePool(t *testing.T) {
	pool, _ := newMemoryPool(0, 300_000)
	q := openMemoryQueue(t, pool)
	var others sync.WaitGroup
	var done atomic.Bool
	others.Go(func() {
		for !done.Load() {
			pool.o.Memory.Add(300_000)
			pool.o.Memory.Add(-300_000)
		}
	})
	defer others.Wait()
	defer done.Store(true)
	var want []byte
	for i := range int64(600) { // Each batch has a block of its own.
		want = append(want, q.add(batchWith(i, 1, fmt.Appendf(nil, "%33000d", i)))...)
	}
	done.Store(true)
	if got := q.fetch(0, 1<<20); len(got) != len(want) {
		t.Errorf("read %d bytes of %d", len(got), len(want))
	}
}
