package keyindex

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
)

// limits are the sizes of runs. Tests use smaller ones.
type limits struct {
	// A new run ends when it has this many entries, or when this many bytes of the log were read for it.
	runEntries, runBytes int
	// At least mergeRuns consecutive runs are merged if each has fewer entries than the same element of tiers.
	mergeRuns int
	tiers     []int64
}

// With these limits a builder needs 4 MiB for entries, and each entry is written at most four times. A run that is no
// longer merged has between 1 and 16 million entries.
var defaultLimits = limits{
	runEntries: 512 << 10, runBytes: 256 << 20, mergeRuns: 8, tiers: []int64{16 << 10, 128 << 10, 1 << 20},
}

// builder writes runs. It is not safe for concurrent use, and only one builder may work on a replica.
type builder struct {
	limits
	hasher  hasher
	entries []entry
	spare   []entry // for sorting
	batch   []byte
}

// step brings an index closer to covering the offsets below end: it deletes obsolete files, adds at most one run, and
// merges runs. The result more is true if it should be called again.
func (b *builder) step(ctx context.Context, x files, end int64) (more bool, err error) {
	runs, obsolete, err := x.list()
	if err != nil {
		return false, err
	}
	for _, name := range obsolete {
		if err := x.remove(name); err != nil {
			return false, err
		}
	}
	missing := gaps(runs, Span{x.log.LocalStart(), end})
	if len(missing) > 0 {
		gap := missing[len(missing)-1] // recent records are searched most often
		added, err := b.build(ctx, x, gap)
		if err != nil {
			return false, err
		}
		more = len(missing) > 1 || added.Below < gap.Below
		runs = append(runs, added)
		slices.SortFunc(runs, func(a, b run) int { return cmp.Compare(a.From, b.From) })
	}
	inputs, err := b.mergeable(x, runs)
	if err != nil || inputs == nil {
		return more, err
	}
	return true, merge(ctx, x, inputs)
}

// gaps returns the parts of a range that no run covers, in ascending order.
func gaps(runs []run, within Span) (missing []Span) {
	for _, r := range runs {
		if below := min(r.From, within.Below); within.From < below {
			missing = append(missing, Span{within.From, below})
		}
		within.From = max(within.From, r.Below)
	}
	if within.From < within.Below {
		missing = append(missing, within)
	}
	return missing
}

// build writes a run for the beginning of a gap.
func (b *builder) build(ctx context.Context, x files, gap Span) (run, error) {
	r := run{Span: Span{gap.From, min(gap.Below, gap.From+maxSpan)}}
	b.entries = b.entries[:0]
	end := x.log.HighWatermark()
	for next, read := r.From, 0; next < r.Below; {
		if err := ctx.Err(); err != nil {
			return r, err
		}
		if read >= b.runBytes {
			r.Below = next
			break
		}
		batch, err := x.log.ReadBatch(next, end, b.batch)
		if errors.Is(err, partition.ErrOffsetOutOfRange) {
			if start := x.log.LocalStart(); start > next {
				next = start
				continue
			}
			break // compaction has removed the remaining offsets
		}
		if err != nil {
			return r, err
		}
		b.batch, read = batch, read+len(batch)
		b.add(&r, batch, next)
		next = batch.NextOffset()
	}
	r.epoch = x.log.EpochAt(r.Below - 1)
	b.sort()
	return r, x.write(r, func(w *runWriter) error {
		for _, e := range slices.Compact(b.entries) {
			w.add(e)
		}
		return nil
	})
}

// add adds the entries for the records of a batch from the offset next on. It lowers r.Below if the run is full.
func (b *builder) add(r *run, batch record.Batch, next int64) {
	if batch.Control() {
		return
	}
	err := record.ForEach(batch, record.Limits{}, func(rec *record.Record) bool {
		if rec.Offset < next {
			return true
		}
		if len(b.entries) >= b.runEntries {
			r.Below = min(r.Below, rec.Offset)
		}
		if rec.Offset >= r.Below {
			return false
		}
		for _, h := range b.hasher.of(rec) {
			b.entries = append(b.entries, newEntry(h, rec.Offset-r.From))
		}
		return true
	})
	// Every search must visit a batch that cannot be decoded, and report the error to its client.
	if first := max(next, batch.BaseOffset()); err != nil && first < r.Below {
		b.entries = append(b.entries, newEntry(anyTerm, first-r.From))
	}
}

// sort sorts b.entries by hash with a radix sort, which is several times faster than slices.Sort. It is stable, so the
// entries of one hash stay in the order of their offsets.
func (b *builder) sort() {
	b.spare = slices.Grow(b.spare[:0], len(b.entries))[:len(b.entries)]
	for shift := 32; shift < 64; shift += 8 {
		var next [256]int
		for _, e := range b.entries {
			next[byte(e>>shift)]++
		}
		at := 0
		for digit, count := range next {
			next[digit], at = at, at+count
		}
		for _, e := range b.entries {
			digit := byte(e >> shift)
			b.spare[next[digit]] = e
			next[digit]++
		}
		b.entries, b.spare = b.spare, b.entries
	}
}

// mergeable returns consecutive runs that should be merged, or nil.
func (b *builder) mergeable(x files, runs []run) ([]run, error) {
	if len(runs) < b.mergeRuns {
		return nil, nil
	}
	entries := make([]int64, len(runs))
	for i, r := range runs {
		info, err := x.fs.Stat(x.path(r.name()))
		if err != nil {
			return nil, err
		}
		entries[i] = info.Size() / entrySize
	}
	for _, tier := range b.tiers {
		for first := 0; first < len(runs); {
			end := first
			for end < len(runs) && end-first < 2*b.mergeRuns && entries[end] < tier &&
				(end == first || runs[end].From == runs[end-1].Below) && runs[end].Below-runs[first].From <= maxSpan {
				end++
			}
			if end-first >= b.mergeRuns {
				return runs[first:end], nil
			}
			first = max(end, first+1)
		}
	}
	return nil, nil
}

// mergeInput is a position in one input of a merge.
type mergeInput struct {
	*runReader
	next int
}

// merge replaces consecutive runs with one run, without the entries below the log start. If an input is damaged, merge
// deletes that input and fails. A later step builds it again.
func merge(ctx context.Context, x files, runs []run) error {
	var reading run
	last := runs[len(runs)-1]
	err := mergeInto(ctx, x, run{Span{runs[0].From, last.Below}, last.epoch}, runs, &reading)
	if errors.Is(err, errDamaged) {
		return errors.Join(fmt.Errorf("%s: %w", reading.name(), err), x.remove(reading.name()))
	}
	if err != nil {
		return err
	}
	for _, r := range runs {
		if err := x.remove(r.name()); err != nil {
			return err
		}
	}
	return nil
}

// mergeInto writes the run merged. After an error, *reading is the input that was read last.
func mergeInto(ctx context.Context, x files, merged run, runs []run, reading *run) error {
	var inputs []mergeInput
	for _, r := range runs {
		*reading = r
		reader, err := x.open(r)
		if err != nil {
			return err
		}
		defer reader.file.Close()
		inputs = append(inputs, mergeInput{runReader: reader})
	}
	start := x.log.LocalStart()
	heads := make([]entry, len(inputs))
	// advance moves the next entry of an input to heads, or drops the input if it has ended.
	advance := func(i int) error {
		in := &inputs[i]
		if in.next == in.count {
			inputs, heads = slices.Delete(inputs, i, i+1), slices.Delete(heads, i, i+1)
			return nil
		}
		e, err := in.entry(in.next)
		if err != nil {
			*reading = in.run
			return err
		}
		in.next++
		heads[i] = e + entry(in.From-merged.From)
		return nil
	}
	return x.write(merged, func(w *runWriter) error {
		for i := range slices.Backward(inputs) {
			if err := advance(i); err != nil {
				return err
			}
		}
		for n := 0; len(heads) > 0; n++ {
			if n%(1<<16) == 0 && ctx.Err() != nil {
				return ctx.Err()
			}
			lowest := slices.Min(heads)
			if merged.From+lowest.delta() >= start {
				w.add(lowest)
			}
			if err := advance(slices.Index(heads, lowest)); err != nil {
				return err
			}
		}
		return nil
	})
}
