package keyindex

import (
	"errors"
	"io/fs"
	"iter"
	"slices"
)

// maxCandidates limits the offsets that a search takes from one run. If there are more, it scans the run's range.
const maxCandidates = 1 << 16

// Query asks which offsets may hold records with certain keys or message IDs.
type Query struct {
	// Terms are keys, words of keys (see Words) and message IDs. A record matches if it has one of them.
	Terms [][]byte
	// Within is the range to search. Its records must be committed.
	Within Span
	// Descending returns the spans from the highest offset to the lowest.
	Descending bool
}

// search is one Query in progress.
type search struct {
	files
	Query
	hashes  []uint32
	damaged func(name string, err error)
}

// spans yields the ranges that the caller must read. It reports each damaged run, and deletes it.
func (x files) spans(q Query, damaged func(name string, err error)) iter.Seq[Span] {
	return func(yield func(Span) bool) {
		s := &search{files: x, Query: q, hashes: []uint32{anyTerm}, damaged: damaged}
		for _, term := range q.Terms {
			s.hashes = append(s.hashes, hash(term))
		}
		slices.Sort(s.hashes)
		s.hashes = slices.Compact(s.hashes)

		runs, _, _ := x.list() // without runs, the whole range is scanned
		for relisted := false; s.Within.From < s.Within.Below; {
			part, r, indexed := s.nextPart(runs)
			found := []Span{part}
			if indexed {
				narrowed, err := s.probe(r, part)
				if errors.Is(err, fs.ErrNotExist) && !relisted { // a merge has replaced the run
					runs, _, _ = x.list()
					relisted = true
					continue
				}
				if err == nil {
					found = withEvicted(narrowed, part, x.log.LocalStart())
				} else if errors.Is(err, errDamaged) {
					s.damaged(r.name(), errors.Join(err, x.remove(r.name())))
				}
			}
			relisted = false
			if s.Descending {
				slices.Reverse(found)
				s.Within.Below = part.From
			} else {
				s.Within.From = part.Below
			}
			for _, span := range found {
				if !yield(span) {
					return
				}
			}
		}
	}
}

// withEvicted adds the offsets of a part below the local start to the result of a probe. A merge drops their entries,
// but the records of a tiered topic still exist in the object store.
func withEvicted(found []Span, part Span, start int64) []Span {
	if start <= part.From {
		return found
	}
	out := []Span{{part.From, min(start, part.Below)}}
	for _, span := range found {
		if span.Below > start {
			out = append(out, Span{max(span.From, start), span.Below})
		}
	}
	return out
}

// nextPart returns the next part of the remaining range. Either one run covers the part, or no run overlaps it.
func (s *search) nextPart(runs []run) (part Span, r run, indexed bool) {
	part = s.Within
	offset := part.From
	if s.Descending {
		offset = part.Below - 1
	}
	for _, r := range runs {
		switch {
		case r.Below <= offset:
			part.From = max(part.From, r.Below)
		case r.From <= offset:
			return Span{max(part.From, r.From), min(part.Below, r.Below)}, r, true
		default:
			part.Below = min(part.Below, r.From)
		}
	}
	return part, run{}, false
}

// probe returns the offsets within a part of a run that may match, in ascending order.
func (s *search) probe(r run, part Span) (found []Span, err error) {
	reader, err := s.open(r)
	if err != nil {
		return nil, err
	}
	defer reader.file.Close()
	var offsets []int64
	for _, h := range s.hashes {
		if err := reader.find(h, func(offset int64) bool {
			if part.From <= offset && offset < part.Below {
				offsets = append(offsets, offset)
			}
			return len(offsets) <= maxCandidates
		}); err != nil {
			return nil, err
		}
		if len(offsets) > maxCandidates {
			return []Span{part}, nil
		}
	}
	slices.Sort(offsets)
	for _, offset := range offsets {
		if last := len(found) - 1; last >= 0 && offset <= found[last].Below {
			found[last].Below = offset + 1
		} else {
			found = append(found, Span{offset, offset + 1})
		}
	}
	return found, nil
}
