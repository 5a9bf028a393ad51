package cluster

import (
	"testing"
	"time"
)

// The leaders of deleted topics are forgotten some time after the deletion, also of one that came in the meantime.
// Those of a topic that is made next may be known before the topic is.
func TestLeadersAreForgottenLater(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(int64(seconds), 0) }
	var d deletions
	if d.due(at(100)) {
		t.Error("nothing was deleted")
	}
	d.add(at(100))
	d.add(at(106))
	var due []int
	for s := 100; s < 150; s++ {
		if d.due(at(s)) {
			due = append(due, s)
		}
	}
	after := int(pruneAfter / time.Second)
	if len(due) != 2 || due[0] != 101+after || due[1] != 107+after {
		t.Errorf("forgotten at %d s", due)
	}
}
