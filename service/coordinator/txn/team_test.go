package txn

import (
	"fmt"
	"testing"
)

func TestOneTeamCannotFillAPartition(t *testing.T) {
	s := NewState()
	for n := range maxTeamIDs {
		id := fmt.Sprint("@a@", n)
		s.put(id, &Txn{ID: id})
	}
	s.put("@a@0", &Txn{ID: "@a@0"})
	for id, want := range map[string]bool{"@a@new": true, "@b@new": false, "new": false} {
		if got := s.isFull(id); got != want {
			t.Errorf("the partition is full for %s: %v, want %v", id, got, want)
		}
	}
	s.put("@a@0", nil)
	if s.isFull("@a@new") {
		t.Error("a deletion has made no room for the team")
	}
}
