package segment

import (
	"testing"
	"time"
)

// Verified ranges expire, even if the clock goes back.
func TestCheckedIsForgotten(t *testing.T) {
	start := time.Unix(1e9, 0)
	for _, c := range []struct {
		name string
		then time.Duration
		want bool
	}{
		{"at once", 0, true},
		{"before the first period ends", checkedFor - 1, true},
		{"in the second", 2*checkedFor - 1, true},
		{"after both", 2 * checkedFor, false},
		{"before it was checked", -1, false},
		{"an hour before it was checked", -time.Hour, false},
	} {
		k := &checked{}
		k.covers(0, 1, start) // the periods begin here
		k.add(100, 200, start)
		if got := k.covers(120, 180, start.Add(c.then)); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
