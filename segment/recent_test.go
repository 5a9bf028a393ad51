package segment

import "testing"

// The size of the ring follows the rate of appends, and it always has the entries of the last second.
func TestRingFollowsTheRate(t *testing.T) {
	var r ring
	index := uint64(0)
	for _, c := range []struct{ perSecond, slots int }{{2, ringMin}, {30, 128}, {400, ringMax}, {1, ringKeep}} {
		for range 100 {
			r.now++
			for range c.perSecond {
				index++
				r.push(index).pos = int64(index)
			}
			for i := min(r.first, index+1-uint64(c.perSecond)); i <= index; i++ {
				if e := r.get(i); e == nil || e.pos != int64(i) {
					t.Fatalf("entry %d of %d: %+v", i, index, e)
				}
			}
		}
		if len(r.buf) != c.slots {
			t.Errorf("%d entries per second: %d slots, want %d", c.perSecond, len(r.buf), c.slots)
		}
	}
}
