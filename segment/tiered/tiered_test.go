package tiered

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

var testOrigin = Origin{Cluster: "cluster", Topic: [16]byte{1}, Partition: 2}

// memoryLog is a Source in memory.
type memoryLog struct {
	batches []record.Batch
	end     int64
	aborted []abortedTxn
	// blockBytes replaces the size that Prepare asks for, if it is set.
	blockBytes int
}

func (l *memoryLog) add(b record.Batch) int64 {
	b.SetBaseOffset(l.end)
	b.SetLeaderEpoch(7)
	l.batches, l.end = append(l.batches, b), b.NextOffset()
	return b.BaseOffset()
}

// addValue adds a batch of one record, whose timestamp is 1000 plus its offset.
func (l *memoryLog) addValue(size int) {
	var b record.Builder
	b.Add(1000+l.end, nil, make([]byte, size))
	l.add(b.Build())
}

func (l *memoryLog) ReadBatches(buf []byte, offset, end int64, maxBytes int) ([]byte, int64, error) {
	if maxBytes == blockBytes && l.blockBytes > 0 {
		maxBytes = l.blockBytes
	}
	for _, b := range l.batches {
		if b.NextOffset() > offset && b.NextOffset() <= end {
			if buf = append(buf, b...); len(buf) >= maxBytes {
				return buf, b.NextOffset(), nil
			}
		}
	}
	return buf, end, nil
}

func (l *memoryLog) Aborted(from, to int64) (out []Txn, _ error) {
	for _, a := range l.aborted {
		if a.marker >= from && a.FirstOffset < to {
			out = append(out, a.Txn)
		}
	}
	return out, nil
}

// testStore holds the objects of a log, and a cache for them.
type testStore struct {
	t      *testing.T
	memory *remotetest.Memory
	faulty *remotetest.Faulty
	list   []Object
	cache  *Cache
}

func newTestStore(t *testing.T, cacheBytes int64) *testStore {
	s := &testStore{t: t, memory: &remotetest.Memory{}}
	s.faulty = remotetest.NewFaulty(s.memory)
	s.cache = NewCache(s.faulty, func() Limits { return Limits{Bytes: cacheBytes, Downloads: 10} })
	t.Cleanup(s.cache.Close)
	return s
}

// upload adds the rest of the log to the list, as one object.
func (s *testStore) upload(l *memoryLog) *Object {
	s.t.Helper()
	from := int64(0)
	if n := len(s.list); n > 0 {
		from = s.list[n-1].To
	}
	u, err := Prepare(s.t.Context(), l, testOrigin, from, l.end, 5)
	testkit.Must(s.t, err)
	testkit.Must(s.t, s.memory.Put(s.t.Context(), u.Object.Key(), u.Body()))
	s.list = append(s.list, u.Object)
	return &u.Object
}

// testReader waits for the downloads of a Reader.
type testReader struct {
	*Reader
	s     *testStore
	woken chan struct{}
}

func (s *testStore) reader() *testReader {
	r := &testReader{s: s, woken: make(chan struct{}, 1)}
	r.Reader = s.cache.NewReader(func() {
		select {
		case r.woken <- struct{}{}:
		default:
		}
	}, slog.New(slog.DiscardHandler))
	return r
}

// await reads until the result is not ErrPending. It returns a copy of the batches, and has released the parts.
func (r *testReader) await(q Query) (data []byte, res Result, err error) {
	for res, err = r.Read(r.s.list, q); errors.Is(err, ErrPending); res, err = r.Read(r.s.list, q) {
		<-r.woken
	}
	for _, p := range res.Parts {
		data = append(data, p.Data...)
		p.Release()
	}
	return data, res, err
}

func from(offset int64) Query {
	return Query{Offset: offset, Limit: math.MaxInt64, MaxBytes: 1 << 20, MinOne: true, AheadUntil: math.MaxInt64}
}

// The bytes of version 1 must stay readable. They were checked against the layout in format.go.
func TestStoredFormat(t *testing.T) {
	var l memoryLog
	b := record.Builder{Transactional: true, HasProducer: true, ProducerID: 9}
	b.Add(1000, nil, []byte("v"))
	l.add(b.Build())
	l.aborted = []abortedTxn{{Txn{9, 0}, l.add(record.BuildControl(9, 0, 1001, false, 0))}}
	u, err := Prepare(t.Context(), &l, testOrigin, 0, 2, 5)
	testkit.Must(t, err)
	u.Object.Random = 0xabcd
	content, err := io.ReadAll(u.Body().Open())
	testkit.Must(t, err)

	unhex := func(format string, args ...any) []byte {
		b, err := hex.DecodeString(strings.ReplaceAll(fmt.Sprintf(format, args...), " ", ""))
		testkit.Must(t, err)
		return b
	}
	const topic = "01000000000000000000000000000000"
	batches := slices.Concat(l.batches...)
	block := unhex("%x 0000000000000009 0000000000000000 0000000000000001", batches)
	footer := unhex(topic+" 00000002 0000000000000000 0000000000000002 00000001"+
		" 0000000000000002 00000000000003e9 %08x 00000001 %08x", len(batches), checksum(block))
	footer = unhex("%x 00000044 %08x 00000001 %x", footer, checksum(footer), "BALSAOBJ")
	if want := slices.Concat(block, footer); !bytes.Equal(content, want) {
		t.Errorf("the object is\n%x, want\n%x", content, want)
	}
	entry := unhex("00000001 01 07 %x "+topic+" 00000002 000000000000abcd"+
		" 0000000000000000 0000000000000002 0000000000000002 %016x 00000000000003e9 0000000000000005"+
		" 00000007 00000007 00000058 %08x", "cluster", len(content), checksum(footer))
	if got := AppendList(nil, []Object{u.Object}); !bytes.Equal(got, entry) {
		t.Errorf("the list is\n%x, want\n%x", got, entry)
	}
	if list, err := ParseList(entry); err != nil || len(list) != 1 || list[0] != u.Object {
		t.Errorf("the list parses as %+v, %v", list, err)
	}
	key := "cluster/topics/" + topic + "/2/00000000000000000000-00000000000000000002-000000000000abcd"
	if u.Object.Key() != key {
		t.Errorf("the key is %s", u.Object.Key())
	}
}

// visible returns the offsets of the data batches that a read_committed consumer takes from one response. Like
// franz-go, it drops one aborted transaction at each marker, so a duplicate in the list hides a committed transaction.
func visible(data []byte, aborted []Txn) (offsets []int64) {
	for ; len(data) > 0; data = data[record.Batch(data).Size():] {
		b := record.Batch(data)
		i := slices.IndexFunc(aborted, func(a Txn) bool { return a.ProducerID == b.ProducerID() })
		hidden := i >= 0 && aborted[i].FirstOffset <= b.BaseOffset()
		switch {
		case b.Control() && hidden:
			aborted = slices.Delete(aborted, i, i+1)
		case !b.Control() && !hidden:
			offsets = append(offsets, b.BaseOffset())
		}
	}
	return offsets
}

// Reads from any offset and of any size return exactly the committed batches, across blocks, objects and offset gaps.
func TestReadsMatchTheLog(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rng, s := rand.New(rand.NewPCG(seed, 0)), newTestStore(t, 64<<10)
			l, open := &memoryLog{blockBytes: 500}, map[int64][]int64{}
			var committed []int64
			end := func(producer int64) {
				commit := rng.IntN(2) == 0
				marker := l.add(record.BuildControl(producer, 0, 1, commit, 0))
				if offsets := open[producer]; commit {
					committed = append(committed, offsets...)
				} else if len(offsets) > 0 {
					l.aborted = append(l.aborted, abortedTxn{Txn{producer, offsets[0]}, marker})
				}
				delete(open, producer)
			}
			for range 200 {
				switch producer := rng.Int64N(3); rng.IntN(8) {
				case 0, 1:
					end(producer)
				case 2:
					l.end += rng.Int64N(5)
				default:
					b := record.Builder{Transactional: true, HasProducer: true, ProducerID: producer}
					b.Add(1, nil, make([]byte, rng.IntN(100)))
					open[producer] = append(open[producer], l.add(b.Build()))
				}
			}
			for producer := range int64(3) {
				end(producer)
			}
			slices.Sort(committed)
			for last := l.end; len(s.list) == 0 || s.list[len(s.list)-1].To < last; s.upload(l) {
				l.end = last
				if n := len(s.list); n < 5 {
					l.end = last * int64(n+1) / 6
				}
			}
			r := s.reader()
			for range 20 {
				q := from(rng.Int64N(l.end))
				q.MaxBytes, q.Aborted = rng.IntN(3000), true
				i, _ := slices.BinarySearch(committed, q.Offset)
				var got []int64
				for q.Offset < l.end {
					data, res, err := r.await(q)
					if err != nil || res.Next <= q.Offset {
						t.Fatalf("seed %d: a read at %d ends at %d: %v", seed, q.Offset, res.Next, err)
					}
					got, q.Offset = append(got, visible(data, res.Aborted)...), res.Next
				}
				if !slices.Equal(got, committed[i:]) {
					t.Fatalf("seed %d: read %v, want %v", seed, got, committed[i:])
				}
			}
		})
	}
}

func TestRuleT1EveryFlippedByteIsDetected(t *testing.T) {
	s, l := newTestStore(t, 1<<20), &memoryLog{blockBytes: 1}
	l.addValue(3)
	l.addValue(3)
	l.aborted = []abortedTxn{{Txn{1, 0}, 5}}
	o := s.upload(l)
	for pos := range o.Size {
		s.memory.Flip(o.Key(), pos)
		if err := Verify(t.Context(), s.memory, o); !errors.Is(err, ErrDamaged) {
			t.Fatalf("a flip at position %d of %d: %v", pos, o.Size, err)
		}
		s.memory.Flip(o.Key(), pos)
	}
	testkit.Must(t, Verify(t.Context(), s.memory, o))
}

func TestRuleT1ChangedBytesAreNotUploaded(t *testing.T) {
	var l memoryLog
	l.addValue(10)
	u, err := Prepare(t.Context(), &l, testOrigin, 0, 1, 0)
	testkit.Must(t, err)
	l.batches[0][record.HeaderSize+8] ^= 1
	var store remotetest.Memory
	if err := store.Put(t.Context(), u.Object.Key(), u.Body()); err == nil || len(store.Objects("")) > 0 {
		t.Errorf("the upload gave %v, and stored %v", err, store.Objects(""))
	}
}

func TestRuleT7DamageIsReportedAndNeverSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := newTestStore(t, 1<<20), &memoryLog{blockBytes: 1}
		for range 3 {
			l.addValue(10)
			l.addValue(10)
			s.upload(l)
		}
		s.memory.Flip(s.list[0].Key(), s.list[0].Size/2) // in the second block
		testkit.Must(t, s.memory.Delete(t.Context(), s.list[1].Key()))
		r := s.reader()
		for offset, damaged := range []bool{false, true, true, true, false} {
			q := from(int64(offset))
			q.MaxBytes = 1
			if _, res, err := r.await(q); errors.Is(err, ErrDamaged) != damaged || damaged != (res.Next == q.Offset) {
				t.Errorf("a read at offset %d ends at %d: %v", offset, res.Next, err)
			}
		}
		describe := func(start int64) (out []string) {
			for _, d := range r.Damaged(s.list, start) {
				out = append(out, fmt.Sprint(d.From, d.To, d.Key == s.list[Search(s.list, d.From)].Key()))
			}
			return out
		}
		if got := describe(0); !slices.Equal(got, []string{"1 2 true", "2 4 true"}) {
			t.Errorf("the damage is %v", got)
		}

		s.memory.Flip(s.list[0].Key(), s.list[0].Size/2)
		time.Sleep(retryAfter)
		_, _, _ = r.await(from(1)) // starts the next attempt
		synctest.Wait()
		if _, res, err := r.await(from(1)); err != nil || res.Next != 2 || len(describe(0)) != 1 || describe(4) != nil {
			t.Errorf("after the repair, the read ends at %d: %v; the damage is %v", res.Next, err, describe(0))
		}
	})
}

func TestFailedDownloadIsRepeatedOncePerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := newTestStore(t, 1<<20), &memoryLog{}
		l.addValue(10)
		s.upload(l)
		s.faulty.Set(remotetest.Fault{Err: remote.ErrDown})
		r := s.reader()
		for range 100 {
			if _, _, err := r.await(from(0)); !errors.Is(err, remote.ErrDown) || errors.Is(err, ErrDamaged) {
				t.Fatal(err)
			}
			time.Sleep(50 * time.Millisecond)
		}
		if calls := s.faulty.Calls(remote.OpGet); calls != 5 || len(r.Damaged(s.list, 0)) > 0 {
			t.Errorf("%d downloads in five seconds, and the damage %v", calls, r.Damaged(s.list, 0))
		}
		s.faulty.Set(remotetest.Fault{})
		time.Sleep(reserveFor)
		if _, res, err := r.await(from(0)); err != nil || res.Next != 1 {
			t.Errorf("an old error was reported: %v", err)
		}
	})
}

// The times are simulated, and consist only of the store's delays.
func TestReadAheadHidesTheLatency(t *testing.T) {
	const blocks, latency = 256, 30 * time.Millisecond
	for _, perObject := range []int{128, 1} {
		synctest.Test(t, func(t *testing.T) {
			s, l := newTestStore(t, 1<<20), &memoryLog{blockBytes: 1}
			for i := range blocks {
				if l.addValue(1000); (i+1)%perObject == 0 {
					s.upload(l)
				}
			}
			s.faulty.Set(remotetest.Fault{Delay: latency})
			r, began := s.reader(), time.Now()
			for q := from(0); q.Offset < blocks; {
				_, res, err := r.await(q)
				testkit.Must(t, err)
				if q.Offset == 0 && time.Since(began) != 2*latency {
					t.Errorf("the first record took %v", time.Since(began))
				}
				q.Offset = res.Next
			}
			// At the usual block size, 100 blocks per second are 100 MiB/s.
			perSecond := blocks / time.Since(began).Seconds()
			calls := s.faulty.Calls(remote.OpGet)
			t.Logf("%d blocks per object: %.0f blocks per second", perObject, perSecond)
			if perSecond < 100 || calls != blocks+len(s.list) {
				t.Errorf("%d blocks per object: %.0f blocks per second, %d downloads", perObject, perSecond, calls)
			}
		})
	}
}

func TestCacheStaysWithinItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, blocks, readers = 100 << 10, 120, 30 // the cache holds fewer blocks than there are readers
		s, l := newTestStore(t, limit), &memoryLog{blockBytes: 1}
		for range blocks {
			l.addValue(8 << 10)
		}
		s.upload(l)
		s.faulty.SetHook(func(remote.Op, string) remotetest.Fault {
			if used := s.cache.Bytes(); used > limit+readers*batchEndSize {
				t.Errorf("the cache uses %d bytes", used)
			}
			return remotetest.Fault{Delay: time.Millisecond}
		})
		done, began := make(chan error), time.Now()
		for i := range int64(readers) {
			go func() {
				r, q := s.reader(), from(i*blocks/readers)
				var err error
				for q.Limit = q.Offset + blocks/readers; q.Offset < q.Limit && err == nil; {
					var res Result
					q.AheadUntil = q.Limit
					_, res, err = r.await(q)
					q.Offset = res.Next
				}
				done <- err
			}()
		}
		for range readers {
			testkit.Must(t, <-done)
		}
		if took := time.Since(began); took >= reserveFor {
			t.Errorf("the readers have waited for reservations: %v", took)
		}
		time.Sleep(keepFor + 2*expireEvery)
		if used := s.cache.Bytes(); used != 0 {
			t.Errorf("an idle cache keeps %d bytes", used)
		}
	})
}

// One consumer reads more partitions than the cache has blocks, in fetches that are smaller than a block.
func TestHalfReadBlocksAreNotDownloadedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const readers, batches = 24, 8
		s, l := newTestStore(t, 256<<10), &memoryLog{}
		queries := make([]Query, readers)
		for i := range queries {
			for range batches {
				l.addValue(4 << 10)
			}
			o := s.upload(l)
			queries[i] = Query{Offset: o.From, Limit: o.To, AheadUntil: o.To, MinOne: true}
		}
		for r := s.reader(); len(queries) > 0; time.Sleep(time.Millisecond) {
			for i := range queries {
				res, _ := r.Read(s.list, queries[i])
				for _, p := range res.Parts {
					p.Release()
				}
				queries[i].Offset = res.Next
			}
			queries = slices.DeleteFunc(queries, func(q Query) bool { return q.Offset == q.Limit })
		}
		if calls := s.faulty.Calls(remote.OpGet); calls != 2*readers {
			t.Errorf("%d downloads for %d blocks and their footers", calls, readers)
		}
	})
}

func TestBatchLargerThanTheCacheIsReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := newTestStore(t, 16<<10), &memoryLog{blockBytes: 1}
		l.addValue(100 << 10)
		l.addValue(100 << 10)
		s.upload(l)
		r := s.reader()
		for offset, want := range l.batches {
			if data, _, err := r.await(from(int64(offset))); err != nil || !bytes.Equal(data, want) {
				t.Errorf("offset %d: %d bytes, %v", offset, len(data), err)
			}
		}
	})
}

// A list that parses encodes to the same objects, and no footer or block makes a parser panic.
func FuzzParse(f *testing.F) {
	var l memoryLog
	l.addValue(1)
	u, err := Prepare(f.Context(), &l, testOrigin, 0, 1, 0)
	testkit.Must(f, err)
	f.Add(AppendList(nil, []Object{u.Object}))
	f.Add(u.footer)
	f.Add([]byte(l.batches[0]))
	f.Fuzz(func(t *testing.T, b []byte) {
		if list, err := ParseList(b); err == nil {
			if again, err := ParseList(AppendList(nil, list)); err != nil || !slices.Equal(again, list) {
				t.Errorf("%+v became %+v: %v", list, again, err)
			}
		}
		o := u.Object
		o.FooterCRC = checksum(b)
		_, _ = parseFooter(&o, b)
		_, _ = parseBlock(&blockInfo{to: 10, batchBytes: uint32(len(b)), crc: checksum(b)}, b)
	})
}
