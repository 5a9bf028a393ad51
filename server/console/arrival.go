package console

// Producers choose timestamps, so a partition's last record may be older than the records before it. If the newest
// records were merged by their timestamps alone, that record would keep its whole partition off the page. They are
// therefore merged by the earliest time at which they can have arrived.

import (
	"context"
	"time"
)

// floor says that the records of a partition from an offset on have not arrived before a time.
type floor struct {
	offset int64
	at     time.Time
}

// arrival returns the earliest time at which the next loaded record of a span can have arrived.
func (s *span) arrival() time.Time {
	head := &s.loaded[0]
	if s.arrivalOf == head {
		return s.arrived
	}

	now := time.Now()
	at := head.Time
	raise := func(to time.Time) {
		if to.After(at) && !to.After(now) { // A timestamp in the future says nothing about later records.
			at = to
		}
	}
	for i := range s.loaded { // The others precede the head in its partition.
		raise(s.loaded[i].Time)
	}
	for _, f := range s.floors {
		if f.offset <= head.Offset {
			raise(f.at)
		}
	}
	s.arrivalOf, s.arrived = head, at
	return at
}

// addFloors gives each span the newest timestamp of its partition. It ignores errors, because the page works without.
func (v *visit) addFloors(m *merger) {
	if len(m.spans) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(v.ctx, optionalTimeout)
	defer cancel()
	newest, _ := v.adm.ListMaxTimestampOffsets(ctx, m.topic)
	for _, s := range m.spans {
		if o, ok := newest.Lookup(m.topic, s.partition); ok && o.Err == nil && o.Offset >= 0 {
			s.floors = append(s.floors, floor{o.Offset, timeOf(o.Timestamp)})
		}
	}
}

// tailState is what a live tail has seen of the ends of the partitions.
type tailState struct {
	at     time.Time // of the last update
	ends   map[int32]int64
	floors map[int32][]floor // at most a page of them for each partition, oldest first
}

// observe notes the records that have arrived since the last update, and gives the spans all such floors.
func (t *tailState) observe(spans []*span) {
	if t.ends == nil {
		t.ends, t.floors = map[int32]int64{}, map[int32][]floor{}
	}
	for _, s := range spans {
		floors := t.floors[s.partition]
		if end, known := t.ends[s.partition]; known && s.high > end {
			floors = append(floors[max(0, len(floors)+1-messagesPerPage):], floor{end, t.at})
			t.floors[s.partition] = floors
		}
		t.ends[s.partition] = s.high
		s.floors = append(s.floors, floors...)
	}
	t.at = time.Now()
}
