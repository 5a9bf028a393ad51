package drill

import (
	"strings"
	"testing"
)

func TestJudgeFindsEachViolation(t *testing.T) {
	// The amounts of teller 0's transfers 1 to 4 are 38, 75, 112 and 149.
	history := map[transfer]outcome{{0, 1}: committed, {0, 2}: neverCommitted, {0, 3}: committed, {0, 4}: unknown}
	required := map[transfer]outcome{{0, 1}: committed}
	for _, c := range []struct {
		name, entries string
		offset        int64
		want          string
	}{
		{"only what is required", "0 1 -38,0 1 38", 1, ""},
		{"with an unknown outcome", "0 1 -38,0 1 38,0 3 -112,0 3 112,0 4 -149,0 4 149", 4, ""},
		{"torn", "0 1 -38,0 1 38,0 3 -112", 3, "add up to -112"},
		{"twice", "0 1 -38,0 1 38,0 1 -38,0 1 38", 1, "has the entries [-38 -38 38 38]"},
		{"aborted", "0 1 -38,0 1 38,0 2 -75,0 2 75", 2, "never committed"},
		{"lost", "0 3 -112,0 3 112", 3, "committed before the backup"},
		{"gap", "0 1 -38,0 1 38,0 4 -149,0 4 149", 4, "a later one"},
		{"offset without records", "0 1 -38,0 1 38", 3, "their groups have the offsets [3]"},
		{"invented", "0 1 -38,0 1 38,0 9 0", 1, "no teller has written"},
	} {
		err := books{strings.Split(c.entries, ","), []int64{c.offset}}.judge(history, required)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
