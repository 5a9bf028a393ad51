package keyindex

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/partition"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// memoryLog is a Log in memory, with a list of the offsets of each term.
type memoryLog struct {
	fs         *crashfs.FS
	batches    []record.Batch
	start, end int64
	epoch      int32
	offsets    map[string][]int64
}

func newMemoryLog(t *testing.T, seed uint64) *memoryLog {
	l := &memoryLog{fs: crashfs.New(seed), offsets: map[string][]int64{}}
	testkit.Must(t, vfs.MakeDir(l.fs, "/replica"))
	return l
}

func (l *memoryLog) Dir() (vfs.FS, string) { return l.fs, "/replica" }
func (l *memoryLog) LocalStart() int64     { return l.start }
func (l *memoryLog) HighWatermark() int64  { return l.end }

func (l *memoryLog) ReadBatch(offset, _ int64, buf []byte) (record.Batch, error) {
	i := sort.Search(len(l.batches), func(i int) bool { return l.batches[i].NextOffset() > offset })
	if offset < l.start || i == len(l.batches) {
		return nil, partition.ErrOffsetOutOfRange
	}
	return append(buf[:0], l.batches[i]...), nil
}

func (l *memoryLog) EpochAt(offset int64) int32 {
	if b, err := l.ReadBatch(offset, l.end, nil); err == nil {
		return b.LeaderEpoch()
	}
	return -1
}

// store appends a batch. Element i of terms lists the terms of record i.
func (l *memoryLog) store(b record.Batch, terms ...[]string) {
	b.SetBaseOffset(l.end)
	b.SetLeaderEpoch(l.epoch)
	for i, list := range terms {
		for _, term := range list {
			l.offsets[term] = append(l.offsets[term], l.end+int64(i))
		}
	}
	l.batches, l.end = append(l.batches, b), b.NextOffset()
}

func (l *memoryLog) storeRandom(rng *rand.Rand) {
	b := record.Builder{Codec: []int8{record.CodecNone, record.CodecSnappy}[rng.IntN(2)]}
	var terms [][]string
	for range 1 + rng.IntN(120) {
		words := []string{"hot", fmt.Sprint("k", rng.IntN(300)), fmt.Sprint("k", rng.IntN(300))}[rng.IntN(3):]
		key, id := strings.Join(words, " "), fmt.Sprint("id", l.end, "-", b.Len(), "-", l.epoch)
		b.Add(0, []byte(key), nil, record.Header{Key: []byte(message.HeaderID), Value: []byte(id)})
		terms = append(terms, append(words, key, id))
	}
	l.store(b.Build(), terms...)
}

// loseTail drops the last batches, as a recovery after a power loss can.
func (l *memoryLog) loseTail(keep int) {
	l.batches, l.end, l.epoch = l.batches[:keep], l.batches[keep].BaseOffset(), l.epoch+1
	l.start = min(l.start, l.end)
	for term, offsets := range l.offsets {
		l.offsets[term] = slices.DeleteFunc(offsets, func(o int64) bool { return o >= l.end })
	}
}

var smallLimits = limits{runEntries: 300, runBytes: 1 << 20, mergeRuns: 3, tiers: []int64{400, 1500}}

// catchUp steps until the index covers the log.
func (l *memoryLog) catchUp(t *testing.T) {
	t.Helper()
	b := builder{limits: smallLimits}
	for range 10_000 {
		more, err := b.step(t.Context(), filesOf(l), l.end)
		if err == nil && !more {
			return
		}
		if !errors.Is(err, errDamaged) {
			testkit.Must(t, err)
		}
	}
	t.Fatal("the builder does not finish")
}

// check fails unless the spans of a query are ordered and contain every record of its term. It returns the number of
// offsets in the spans, and the number of matches.
func (l *memoryLog) check(t *testing.T, term string, within Span, descending bool) (read, matches int64) {
	t.Helper()
	q := Query{Terms: [][]byte{[]byte(term)}, Within: within, Descending: descending}
	spans := slices.Collect(filesOf(l).spans(q, func(string, error) {}))
	if descending {
		slices.Reverse(spans)
	}
	below := within.From
	for _, s := range spans {
		if s.From < below || s.From >= s.Below || s.Below > within.Below {
			t.Fatalf("%q within %v: the spans are %v", term, within, spans)
		}
		below, read = s.Below, read+s.Below-s.From
	}
	for _, offset := range slices.Compact(slices.Clone(l.offsets[term])) {
		if offset < max(within.From, l.start) || offset >= within.Below {
			continue
		}
		matches++
		if !slices.ContainsFunc(spans, func(s Span) bool { return s.From <= offset && offset < s.Below }) {
			t.Fatalf("%q at offset %d is not in %v", term, offset, spans)
		}
	}
	return read, matches
}

func (l *memoryLog) names(t *testing.T) (names []string) {
	entries, err := l.fs.ReadDir("/replica")
	testkit.Must(t, err)
	for _, e := range entries {
		names = append(names, "/replica/"+e.Name())
	}
	return names
}

// Invariants: whatever happens to the files, no search misses a record. Once the builder has caught up and searches
// have found the damage, a search reads only its matches, and there are no files other than the usable runs.
func TestSearchesAreCompleteUnderFaults(t *testing.T) {
	for seed := range uint64(6) {
		rng, l := rand.New(rand.NewPCG(seed, 0)), newMemoryLog(t, seed)
		b := builder{limits: smallLimits}
		randomTerm := func() string {
			return []string{
				"hot", "absent", fmt.Sprint("k", rng.IntN(300)),
				fmt.Sprint("id", l.end, "-0-0"),
			}[rng.IntN(4)]
		}
		for range 250 {
			switch names, n := l.names(t), rng.IntN(100); {
			case n < 35:
				l.storeRandom(rng)
			case n < 80:
				if _, err := b.step(t.Context(), filesOf(l), l.end); !errors.Is(err, errDamaged) {
					testkit.Must(t, err)
				}
			case n < 83:
				l.start += rng.Int64N((l.end-l.start)/4 + 1)
			case n < 85 && len(l.batches) > 3:
				l.loseTail(len(l.batches) - 1 - rng.IntN(3))
			case n < 88:
				testkit.Must(t, l.fs.SyncDir("/replica"))
				l.fs = l.fs.Crash()
			case n < 91 && len(names) > 0:
				testkit.Must(t, l.fs.Remove(names[rng.IntN(len(names))]))
			case len(names) > 0:
				name := names[rng.IntN(len(names))]
				if info, err := l.fs.Stat(name); err == nil && info.Size() > 0 {
					testkit.Must(t, l.fs.Flip(name, rng.Int64N(info.Size()), 1<<rng.IntN(8)))
				}
			}
			from := rng.Int64N(l.end + 1)
			l.check(t, randomTerm(), Span{from, from + rng.Int64N(l.end-from+1)}, rng.IntN(2) == 0)
		}

		whole := Span{l.start, l.end}
		terms := []string{"hot", "absent", "k1", "k2", "k3"}
		for _, term := range terms {
			l.check(t, term, whole, false)
		}
		l.catchUp(t)
		for _, term := range terms {
			if read, matches := l.check(t, term, whole, true); read != matches {
				t.Errorf("seed %d: %q has %d matches, but the search reads %d offsets", seed, term, matches, read)
			}
		}
		runs, obsolete, err := filesOf(l).list()
		if err != nil || len(obsolete) > 0 || len(runs) == 0 || len(runs) > 20 {
			t.Errorf("seed %d: the runs are %v, and %v are obsolete: %v", seed, runs, obsolete, err)
		}

		l.start = l.end
		l.catchUp(t)
		if names := l.names(t); len(names) > 0 {
			t.Errorf("seed %d: retention has deleted the log, but not %v", seed, names)
		}
	}
}

// A search that began before a merge uses the merged run instead of scanning.
func TestSearchSurvivesAMerge(t *testing.T) {
	rng, l := rand.New(rand.NewPCG(1, 0)), newMemoryLog(t, 1)
	unmerged := builder{limits: smallLimits}
	unmerged.tiers = nil
	for range 20 {
		l.storeRandom(rng)
		_, err := unmerged.step(t.Context(), filesOf(l), l.end)
		testkit.Must(t, err)
	}
	before, read := len(l.names(t)), int64(0)
	for s := range filesOf(l).spans(Query{Terms: [][]byte{[]byte("hot")}, Within: Span{0, l.end}}, nil) {
		if read == 0 {
			l.catchUp(t)
		}
		read += s.Below - s.From
	}
	if after := len(l.names(t)); after >= before || read != int64(len(l.offsets["hot"])) {
		t.Errorf("%d files became %d, and the search read %d offsets for %d", before, after, read,
			len(l.offsets["hot"]))
	}
}

func TestUnusualRecords(t *testing.T) {
	l := newMemoryLog(t, 1)
	var b record.Builder
	b.Add(0, []byte{}, nil)
	b.Add(0, nil, nil)
	b.Add(0, []byte(strings.Repeat("many ", 2*maxTerms)+"last"), nil)
	l.store(b.Build(), []string{""}, nil, []string{"many", "last"})

	properties := wire.Properties{MessageID: "property"}
	amqp := record.Batch(message.AppendRecord(make([]byte, record.HeaderSize), 0, 0, nil,
		&message.Message{Properties: properties.Append(nil)}))
	amqp.Seal(0, 1, 0, 0, -1, -1, -1)
	l.store(amqp, []string{"property"})

	b.Add(0, []byte("undecodable"), nil)
	broken := b.Build()
	broken[record.HeaderSize] = 0x7e
	l.store(broken, []string{"undecodable"})

	l.end += 3 * maxSpan // compaction has removed these offsets
	b.Add(0, []byte("far"), nil)
	l.store(b.Build(), []string{"far"})

	l.catchUp(t)
	for term := range l.offsets {
		// The records that are indexed under anyTerm are candidates for every search.
		if read, _ := l.check(t, term, Span{0, l.end}, false); read > 3 {
			t.Errorf("%q: the search reads %d offsets", term, read)
		}
	}
}

// A key with very many records makes a search scan, instead of collecting all their offsets.
func TestFrequentKeyNeedsLittleMemory(t *testing.T) {
	l := newMemoryLog(t, 1)
	r := run{Span{0, 4 * maxCandidates}, -1}
	testkit.Must(t, filesOf(l).write(r, func(w *runWriter) error {
		for offset := int64(0); offset < r.Below; offset += 2 {
			w.add(newEntry(hash([]byte("hot")), offset))
		}
		return nil
	}))
	spans := slices.Collect(filesOf(l).spans(Query{Terms: [][]byte{[]byte("hot")}, Within: r.Span}, nil))
	if !slices.Equal(spans, []Span{r.Span}) {
		t.Errorf("there are %d spans", len(spans))
	}
}

// Released files must stay readable, or every index would be built again after an upgrade.
func TestFormat(t *testing.T) {
	l := newMemoryLog(t, 1)
	l.end, l.start, l.epoch = 5, 4, 3
	var b record.Builder
	b.Add(0, []byte("a"), nil)
	l.store(b.Build())
	l.catchUp(t)
	data, err := vfs.ReadFile(l.fs, "/replica/00000000000000000004-00000000000000000006-3.keys", 100)
	testkit.Must(t, err)
	// The XXH64 of "a" is d24ec4f1a98c6e5b.
	if got, want := fmt.Sprintf("%x", data), "a98c6e5b00000001a98c6e5be54eff2a000000010000000119398a5e"; got != want {
		t.Errorf("the file is %s, want %s", got, want)
	}
}

// FuzzRun checks that no file makes a search panic or return offsets outside its range.
func FuzzRun(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0})
	f.Add(bytes.Repeat([]byte{0, 0, 0, 1}, 7))
	f.Fuzz(func(t *testing.T, data []byte) {
		l := newMemoryLog(t, 1)
		file, err := l.fs.OpenFile("/replica/"+run{Span{0, 10}, -1}.name(), os.O_WRONLY|os.O_CREATE, 0o644)
		testkit.Must(t, err)
		_, err = file.WriteAt(data, 0)
		testkit.Must(t, errors.Join(err, file.Close()))
		l.check(t, "a", Span{2, 8}, false)
	})
}

// The records of a tiered topic outlive their entries in the index.
func TestSearchIncludesEvictedRecords(t *testing.T) {
	rng, l := rand.New(rand.NewPCG(1, 0)), newMemoryLog(t, 1)
	unmerged := builder{limits: smallLimits}
	unmerged.tiers = nil
	for range 20 {
		l.storeRandom(rng)
		_, err := unmerged.step(t.Context(), filesOf(l), l.end)
		testkit.Must(t, err)
	}
	hot := l.offsets["hot"]
	l.start = hot[len(hot)/2] + 1
	l.catchUp(t)
	spans := slices.Collect(filesOf(l).spans(Query{Terms: [][]byte{[]byte("hot")}, Within: Span{0, l.end}}, nil))
	for _, offset := range hot {
		if !slices.ContainsFunc(spans, func(s Span) bool { return s.From <= offset && offset < s.Below }) {
			t.Errorf("offset %d is not in %v", offset, spans)
		}
	}
}
