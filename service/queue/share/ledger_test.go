package share

import (
	"bytes"
	"encoding/hex"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// checkShape checks a ledger's invariants: its spans are sorted and below next, none is settled, no two can be merged,
// and unsettled counts their records.
func checkShape(t testing.TB, l *ledger) {
	t.Helper()
	sum := int64(0)
	for i := range l.spans {
		s := &l.spans[i]
		sum += s.size()
		if s.first > s.last || s.last >= l.next || s.status == settled || (i > 0 && (l.spans[i-1].last >= s.first || l.spans[i-1].joins(s))) {
			t.Fatalf("span %d is wrong: %+v", i, l)
		}
	}
	if sum != l.unsettled {
		t.Fatalf("%d records are in spans: %+v", sum, l)
	}
}

func randomSpan(rnd *rand.Rand) span {
	s := span{first: rnd.Int64N(60), status: status(rnd.IntN(4))}
	s.last = s.first + rnd.Int64N(8)
	if s.status != settled {
		s.deliveries, s.failures = uint16(rnd.IntN(2)), uint16(rnd.IntN(2))
	}
	return s
}

// A ledger agrees on each record with a map that gets the same writes, also after a snapshot.
func TestLikeAMapOfRecords(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		all, model := ledgers{}, map[int64]state{}
		testkit.Must(t, all.apply(appendWhole([]byte{version}, &ledger{id: 7, group: "g"}), noGuest{}))
		for range 100 {
			var spans []span
			for range 1 + rnd.IntN(3) {
				s := randomSpan(rnd)
				spans = append(spans, s)
				for offset := s.first; offset <= s.last; offset++ {
					model[offset] = s.state
				}
			}
			testkit.Must(t, all.apply(appendWrite([]byte{version}, 7, spans), noGuest{}))
			if rnd.IntN(10) == 0 {
				snapshot := all.snapshot(noGuest{})
				all = ledgers{}
				testkit.Must(t, all.apply(snapshot, noGuest{}))
			}
			l := all[7]
			checkShape(t, l)
			if want := slices.Max(slices.Collect(maps.Keys(model))) + 1; l.next != want {
				t.Fatalf("seed %d: next is %d, want %d", seed, l.next, want)
			}
			for offset := range l.next {
				var got state
				if found := l.within(offset, offset); len(found) > 0 {
					got = found[0].state
				}
				if got != model[offset] {
					t.Fatalf("seed %d: offset %d is %+v, want %+v", seed, offset, got, model[offset])
				}
			}
		}
	}
}

// Rule S5: whichever earlier frames a replica lacks, it has the leader's ledgers after a round of whole ledgers.
func TestRuleS5RoundPutsAnyReplicaRight(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		leader, replica := ledgers{}, ledgers{}
		log := func(frame []byte, lost bool) {
			testkit.Must(t, leader.apply(frame, noGuest{}))
			if !lost {
				testkit.Must(t, replica.apply(frame, noGuest{}))
			}
		}
		change := func(lost bool) {
			switch id := 1 + rnd.Uint64N(5); {
			case leader[id] == nil:
				log(appendWhole([]byte{version}, &ledger{id: id, group: "g", next: rnd.Int64N(9)}), lost)
			case rnd.IntN(8) == 0:
				log(appendItem([]byte{version}, itemDrop, id), lost)
			default:
				log(appendWrite([]byte{version}, id, []span{randomSpan(rnd)}), lost)
			}
		}
		for range 50 {
			change(rnd.IntN(2) == 0)
		}
		for _, id := range slices.Sorted(maps.Keys(leader)) { // clients go on during the round
			if change(false); leader[id] != nil {
				log(appendWhole([]byte{version}, leader[id]), false)
			}
		}
		log(appendRoster([]byte{version}, slices.Collect(maps.Keys(leader))), false)
		if !bytes.Equal(leader.snapshot(noGuest{}), replica.snapshot(noGuest{})) {
			t.Fatalf("seed %d:\n%x\n%x", seed, leader.snapshot(noGuest{}), replica.snapshot(noGuest{}))
		}
	}
}

// storedFrame contains every item as stored on disk. The meaning of these bytes must never change (rule Q5).
const storedFrame = "01" +
	"01" + "0000000000000001" + "0161" + "0a" + "00" + // ledger 1 of group a, at offset 10
	"01" + "0000000000000002" + "0162" + "00" + "00" +
	"01" + "0000000000000003" + "0163" + "00" + "00" +
	"02" + "0000000000000001" + "03" + "1409010100" + "0d0100" + "0400020302" + // 10-19 are delivered, 12-13 settled, 15 is rejected
	"03" + "0000000000000002" +
	"04" + "02" + "0000000000000001" + "0000000000000002"

func TestStoredFrame(t *testing.T) {
	frame, err := hex.DecodeString(storedFrame)
	testkit.Must(t, err)
	all := ledgers{}
	testkit.Must(t, all.apply(frame, noGuest{}))
	once := state{open, 1, 0}
	want := []span{{first: 10, last: 11, state: once}, {first: 14, last: 14, state: once}, {first: 15, last: 15, state: state{rejected, 3, 2}}, {first: 16, last: 19, state: once}}
	if l := all[1]; len(all) != 1 || l.group != "a" || l.next != 20 || !slices.Equal(l.spans, want) {
		t.Errorf("%d ledgers, the first is %+v", len(all), l)
	}
	for name, bad := range map[string][]byte{"a later version": {version + 1}, "a later item": {version, 5}, "cut off": frame[:len(frame)-1], "empty": nil} {
		if err := (ledgers{}).apply(bad, noGuest{}); !errors.Is(err, errCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Any bytes are either rejected or give valid ledgers that survive a snapshot.
func FuzzFrame(f *testing.F) {
	frame, _ := hex.DecodeString(storedFrame)
	f.Add(frame)
	f.Fuzz(func(t *testing.T, frame []byte) {
		all, again := ledgers{}, ledgers{}
		if all.apply(frame, noGuest{}) != nil || len(all) == 0 {
			return
		}
		for _, l := range all {
			checkShape(t, l)
		}
		err := again.apply(all.snapshot(noGuest{}), noGuest{})
		if err != nil || !bytes.Equal(again.snapshot(noGuest{}), all.snapshot(noGuest{})) {
			t.Fatalf("the snapshot gives other ledgers: %v", err)
		}
	})
}
