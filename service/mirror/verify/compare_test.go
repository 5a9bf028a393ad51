package verify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

// modelRecord is a record or a marker of a model log.
type modelRecord struct {
	offset, timestamp int64
	key, value        []byte
	header            string
	producer          int64 // 0 outside a transaction
	marker, aborted   bool
}

func (r modelRecord) visible() bool { return !r.marker && !r.aborted }

// modelLog is a log in memory. It cuts its records into batches and pages at random, so the batches of two logs with
// the same records rarely match.
type modelLog struct {
	records    []modelRecord
	start, end int64
	random     *rand.Rand
	beforeRead func()
}

func (l *modelLog) read(_ context.Context, offset int64) (page, error) {
	if l.beforeRead != nil {
		l.beforeRead()
	}
	p := page{start: l.start, stable: l.end}
	if offset < l.start {
		return p, nil
	}
	rest := slices.DeleteFunc(slices.Clone(l.records), func(r modelRecord) bool { return r.offset < offset })
	for range 1 + l.random.IntN(6) {
		if len(rest) == 0 {
			break
		}
		first, n := rest[0], 1
		for !first.marker && n < len(rest) && rest[n].offset == first.offset+int64(n) && !rest[n].marker &&
			rest[n].producer == first.producer && l.random.IntN(4) > 0 {
			n++
		}
		if first.aborted && !first.marker {
			p.aborted = append(p.aborted, abortedTxn{ProducerID: first.producer, FirstOffset: first.offset})
		}
		p.batches = append(p.batches, l.batch(rest[:n])...)
		rest = rest[n:]
	}
	if len(rest) > 0 { // Kafka cuts the last batch off.
		next := l.batch(rest[:1])
		p.batches = append(p.batches, next[:l.random.IntN(len(next))]...)
	}
	return p, nil
}

func (l *modelLog) batch(records []modelRecord) (b record.Batch) {
	first := records[0]
	if first.marker {
		b = record.BuildControl(first.producer, 0, first.timestamp, !first.aborted, 0)
	} else {
		inTxn := first.producer != 0
		builder := record.Builder{Transactional: inTxn, HasProducer: inTxn, ProducerID: first.producer}
		if l.random.IntN(8) == 0 {
			builder.Codec = record.CodecSnappy
		}
		for _, r := range records {
			builder.Add(r.timestamp, r.key, r.value, record.Header{Key: []byte("h"), Value: []byte(r.header)})
		}
		b = builder.Build()
	}
	b.SetBaseOffset(first.offset)
	b.SetLeaderEpoch(l.random.Int32())
	return b
}

// history returns records with tombstones, and with committed and aborted transactions. The last one has its own key.
func history(random *rand.Rand, length int) (all []modelRecord) {
	add := func(r modelRecord) {
		r.offset, r.timestamp = int64(len(all)), 1000+int64(len(all))
		all = append(all, r)
	}
	for len(all) < length {
		var r modelRecord
		if random.IntN(3) == 0 {
			r.producer, r.aborted = 1+random.Int64N(3), random.IntN(2) == 0
		}
		for range 1 + random.IntN(4) {
			r.key, r.value = fmt.Append(nil, "key-", random.IntN(25)), fmt.Append(nil, "value-", len(all))
			if random.IntN(6) == 0 {
				r.value = nil
			}
			add(r)
		}
		if r.producer != 0 {
			add(modelRecord{producer: r.producer, marker: true, aborted: r.aborted})
		}
	}
	add(modelRecord{key: []byte("last"), value: []byte("last")})
	return all
}

func newModelLog(random *rand.Rand, records []modelRecord) *modelLog {
	return &modelLog{records: slices.Clone(records), end: records[len(records)-1].offset + 1, random: random}
}

// compact removes the replaced and the aborted records below an offset. Below the horizon, it also removes tombstones
// and markers.
func (l *modelLog) compact(below, horizon int64) {
	last := map[string]int64{}
	for _, r := range l.records {
		if r.visible() && r.offset < below {
			last[string(r.key)] = r.offset
		}
	}
	l.records = slices.DeleteFunc(l.records, func(r modelRecord) bool {
		if r.marker {
			return r.offset < horizon
		}
		return r.offset < below &&
			(r.aborted || last[string(r.key)] != r.offset || (r.value == nil && r.offset < horizon))
	})
}

func (l *modelLog) compactAtRandom() {
	below := l.random.Int64N(l.end)
	l.compact(below, l.random.Int64N(below+1))
}

func (l *modelLog) at(offset int64) *modelRecord {
	return &l.records[slices.IndexFunc(l.records, func(r modelRecord) bool { return r.offset == offset })]
}

func (l *modelLog) remove(offset int64) {
	l.records = slices.DeleteFunc(l.records, func(r modelRecord) bool { return r.offset == offset })
}

// compare runs a comparison up to the end of the mirror. The small limit on suspects makes it read in several parts.
func compare(t *testing.T, source, mirror *modelLog, compacted bool) (found []api.Difference, sum api.Verification) {
	t.Helper()
	c := &comparison{
		source: source, mirror: mirror, until: mirror.end, compacted: compacted, maxSuspects: 12,
		report: func(p api.Verification) {
			sum.Records += p.Records
			sum.Compared += p.Compared
			sum.Deleted += p.Deleted
		},
		differs: func(offset int64, kind api.DifferenceKind) {
			found = append(found, api.Difference{Offset: offset, Kind: kind})
		},
	}
	testkit.Must(t, c.run(t.Context()))
	if sum.Compared != mirror.end {
		t.Errorf("%d of %d offsets were compared", sum.Compared, mirror.end)
	}
	return found, sum
}

func eachSeed(t *testing.T, test func(t *testing.T, random *rand.Rand)) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func expect(t *testing.T, found []api.Difference, offset int64, kind api.DifferenceKind) {
	t.Helper()
	if want := []api.Difference{{Offset: offset, Kind: kind}}; !slices.Equal(found, want) {
		t.Errorf("found %v, want %v", found, want)
	}
}

func visible(records []modelRecord) []modelRecord {
	return slices.DeleteFunc(slices.Clone(records), func(r modelRecord) bool { return !r.visible() })
}

func TestEqualLogsHaveNoDifference(t *testing.T) {
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		all := history(random, 100)
		found, sum := compare(t, newModelLog(random, all), newModelLog(random, all), false)
		if want := int64(len(visible(all))); len(found) > 0 || sum.Records != want {
			t.Errorf("differences %v, and %d of %d records are equal", found, sum.Records, want)
		}
	})
}

func TestOneChangedRecordIsFound(t *testing.T) {
	changes := []func(*modelRecord){
		func(r *modelRecord) { r.key = append(slices.Clone(r.key), 'x') },
		func(r *modelRecord) { r.value = append(slices.Clone(r.value), 'x') },
		func(r *modelRecord) { r.header = "x" },
		func(r *modelRecord) { r.timestamp++ },
		func(r *modelRecord) { // An empty value is not a tombstone.
			if r.value == nil {
				r.value = []byte{}
			} else {
				r.value = nil
			}
		},
	}
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		all := history(random, 60)
		candidates := visible(all)
		for _, change := range changes {
			offset := candidates[random.IntN(len(candidates))].offset
			mirror := newModelLog(random, all)
			change(mirror.at(offset))
			found, _ := compare(t, newModelLog(random, all), mirror, random.IntN(2) == 0)
			expect(t, found, offset, api.RecordChanged)
		}
	})
}

func TestOneRecordOnOneSideIsFound(t *testing.T) {
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		all := history(random, 60)
		candidates := slices.DeleteFunc(slices.Clone(all), func(r modelRecord) bool { return r.marker && r.aborted })
		offset := candidates[random.IntN(len(candidates))].offset
		whole, lacking := newModelLog(random, all), newModelLog(random, all)
		lacking.remove(offset)
		found, _ := compare(t, whole, lacking, false)
		expect(t, found, offset, api.RecordMissing)
		found, _ = compare(t, lacking, whole, false)
		expect(t, found, offset, api.RecordExtra)
	})
}

func TestDifferentOutcomeOfTransactionIsFound(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	all := []modelRecord{
		{offset: 0, key: []byte("k"), value: []byte("v"), producer: 7}, {offset: 1, producer: 7, marker: true},
	}
	mirror := newModelLog(random, all)
	mirror.at(0).aborted = true // The markers are equal, but the index of aborted transactions is wrong.
	found, _ := compare(t, newModelLog(random, all), mirror, false)
	expect(t, found, 0, api.OutcomeChanged)
}

// The source has records that the mirror has not copied yet, and may already have compacted older ones in their favor.
func TestIndependentCompactionIsNoDifference(t *testing.T) {
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		all := history(random, 150)
		copied := 100
		for all[copied-1].producer != 0 && !all[copied-1].marker {
			copied++
		}
		source, mirror := newModelLog(random, all), newModelLog(random, all[:copied])
		below := random.Int64N(source.end)
		source.compact(below, random.Int64N(min(below, mirror.end)+1))
		mirror.compactAtRandom()
		if found, _ := compare(t, source, mirror, true); len(found) > 0 {
			t.Errorf("found %v", found)
		}
	})
}

func TestCompactionDuringComparisonIsNoDifference(t *testing.T) {
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		all := history(random, 100)
		source, mirror := newModelLog(random, all), newModelLog(random, all)
		for _, l := range []*modelLog{source, mirror} {
			l.beforeRead = func() {
				if random.IntN(10) == 0 {
					l.compact(random.Int64N(l.end), 0) // delete.retention.ms outlasts a reader
				}
			}
		}
		if found, _ := compare(t, source, mirror, true); len(found) > 0 {
			t.Errorf("found %v", found)
		}
	})
}

func TestLostLastRecordOfKeyIsFoundDespiteCompaction(t *testing.T) {
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		all := history(random, 100)
		last := map[string]modelRecord{}
		for _, r := range visible(all) {
			last[string(r.key)] = r
		}
		candidates := slices.DeleteFunc(visible(all), func(r modelRecord) bool {
			return r.value == nil || last[string(r.key)].offset != r.offset
		})
		offset := candidates[random.IntN(len(candidates))].offset
		source, mirror := newModelLog(random, all), newModelLog(random, all)
		mirror.remove(offset)
		source.compactAtRandom()
		mirror.compactAtRandom()
		found, _ := compare(t, source, mirror, true)
		expect(t, found, offset, api.RecordMissing)
	})
}

func TestMissedTombstoneIsFound(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	all := []modelRecord{
		{offset: 0, key: []byte("k"), value: []byte("v")},
		{offset: 1, key: []byte("k")},
		{offset: 2, key: []byte("other"), value: []byte("v")},
	}
	source, mirror := newModelLog(random, all), newModelLog(random, all)
	mirror.remove(1)
	found, _ := compare(t, source, mirror, true)
	expect(t, found, 1, api.RecordMissing)

	source.compact(2, 2) // The source no longer has any record with the key.
	found, _ = compare(t, source, mirror, true)
	expect(t, found, 0, api.RecordExtra)
}

func TestRetentionDuringComparisonIsNoDifference(t *testing.T) {
	eachSeed(t, func(t *testing.T, random *rand.Rand) {
		all := history(random, 100)
		source, mirror := newModelLog(random, all), newModelLog(random, all)
		source.start = 5
		for _, l := range []*modelLog{source, mirror} {
			l.beforeRead = func() { l.start = min(l.end, l.start+random.Int64N(12)) }
		}
		found, sum := compare(t, source, mirror, random.IntN(2) == 0)
		if len(found) > 0 || sum.Deleted < 5 {
			t.Errorf("found %v, and %d offsets count as deleted", found, sum.Deleted)
		}
	})
}

// fixedLog returns the same bytes for every offset.
type fixedLog []byte

func (l fixedLog) read(context.Context, int64) (page, error) {
	return page{stable: 10, batches: l}, nil
}

func TestInvalidResponseIsAnError(t *testing.T) {
	var builder record.Builder
	builder.Add(0, nil, []byte("v"))
	valid := builder.Build()
	corrupt := slices.Clone(valid)
	corrupt[len(corrupt)-1]++
	for name, batches := range map[string][]byte{
		"repeated": valid, "cut off": valid[:len(valid)-1],
		"corrupt": corrupt,
	} {
		both := fixedLog(batches)
		c := &comparison{source: both, mirror: both, until: 10, report: func(api.Verification) {}}
		if err := c.run(t.Context()); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
