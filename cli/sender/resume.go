package sender

import (
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
)

// span is a range of places that includes both ends.
type span struct{ first, last recordio.Place }

// selection is a value of --resume: some spans in ascending order, and everything from a later place on.
//
// A selection that balsa produce advises has, with each record, all later records of the same key. Sending it therefore
// leaves each key with its last value.
type selection struct {
	spans []span
	rest  recordio.Place
}

var everything = selection{rest: recordio.Place{Line: 1}}

func parseSelection(text string) (s selection, err error) {
	wrong := fmt.Errorf("expected a line number, or an ascending list that ends in one, such as 7,9-11,50; got %q",
		base.Truncate(text))
	var previous span
	for part := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		next := span{parsePlace(from), parsePlace(to)}
		if !previous.last.Before(next.first) || next.last.Before(next.first) {
			return s, wrong
		}
		s.spans, previous = append(s.spans, next), next
	}
	if previous.first != previous.last {
		return s, wrong
	}
	return selection{s.spans[:len(s.spans)-1], previous.first}, nil
}

// parsePlace is the inverse of Place.String. It returns the zero place for an invalid text.
func parsePlace(text string) (p recordio.Place) {
	line, index, indexed := strings.Cut(text, "+")
	var err error
	p.Line, err = strconv.Atoi(line)
	if err == nil && indexed {
		p.Index, err = strconv.Atoi(index)
	}
	if err != nil || p.Line < 1 || p.Index < 0 {
		return recordio.Place{}
	}
	return p
}

func (s selection) String() string {
	var b strings.Builder
	for _, r := range s.spans {
		if r.first != r.last {
			fmt.Fprint(&b, r.first, "-")
		}
		fmt.Fprint(&b, r.last, ",")
	}
	return b.String() + s.rest.String()
}

// spansFrom returns the spans that do not end before p.
func (s selection) spansFrom(p recordio.Place) []span {
	return s.spans[sort.Search(len(s.spans), func(i int) bool { return !s.spans[i].last.Before(p) }):]
}

func (s selection) has(p recordio.Place) bool {
	spans := s.spansFrom(p)
	return !p.Before(s.rest) || (len(spans) > 0 && !p.Before(spans[0].first))
}

// from returns the selection without the places before p.
func (s selection) from(p recordio.Place) selection {
	if s.rest.Before(p) {
		return selection{rest: p}
	}
	spans := slices.Clone(s.spansFrom(p))
	if len(spans) > 0 && spans[0].first.Before(p) {
		spans[0].first = p
	}
	return selection{spans, s.rest}
}

// standing says how far an input has come.
type standing struct {
	upTo      recordio.Place // the last item before the first gap; zero if there is none
	left      selection      // what remains to be sent
	beyond    int            // the number of stored records after the first gap that are not in left
	rejected  int            // the number of rejected records in left
	unknown   int            // the number of records with an unknown outcome
	uncertain span           // the places whose records can arrive twice
}

// uncertainRange returns the range [from, to) that begins at the first unknown outcome, and contains all others. The
// whole range is sent again, because the records of one silent partition can alternate with thousands of stored ones.
//
// The range also contains every later stored record that has a key. Such a record would otherwise be overwritten by the
// repetition of an older one.
func uncertainRange(window []entry) (from, to int) {
	from = slices.IndexFunc(window, func(e entry) bool { return e.Outcome == Unknown })
	if from < 0 {
		return 0, 0
	}
	for i := from; i < len(window); i++ {
		if e := &window[i]; e.Outcome == Unknown || (e.Outcome == Stored && e.hasKey()) {
			to = i + 1
		}
	}
	return from, to
}

// advance adds a window. Only the last window may have gaps. Rejected entries are no gaps if they have been saved.
func (s *standing) advance(window []entry, saved bool) {
	if len(window) == 0 {
		return
	}
	from, to := uncertainRange(window)
	if to > 0 {
		s.uncertain = span{window[from].At, window[to-1].At}
	}
	var gaps []span
	inGap := false
	for i := range window {
		e := &window[i]
		done := (e.Outcome == Stored || (e.Outcome == Rejected && saved)) && (i < from || i >= to)
		switch {
		case done && len(gaps) == 0:
			s.upTo = e.At
		case done && e.Outcome == Stored:
			s.beyond++
		case !done && inGap && !e.afterGap:
			gaps[len(gaps)-1].last = e.At
		case !done:
			gaps = append(gaps, span{e.At, e.At})
		}
		inGap = !done
		if e.Outcome == Unknown {
			s.unknown++
		} else if e.Outcome == Rejected && !saved {
			s.rejected++
		}
	}
	next := window[len(window)-1].After
	if inGap {
		gaps, next = gaps[:len(gaps)-1], gaps[len(gaps)-1].first
	}
	s.left = s.left.from(next)
	s.left.spans = append(gaps, s.left.spans...)
}
