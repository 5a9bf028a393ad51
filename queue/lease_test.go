package queue

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// The leader began its work with the limits of a policy that is deleted meanwhile. Messages that were confirmed after the deletion must stay.
func TestDeletedPolicyRemovesNoLaterMessage(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declareDurable(t, s, "q", fieldtable.Table{"x-max-priority": int32(1)})
	policy := Policy{VHost: "/", Name: "p", Pattern: "q", Definition: map[string]any{"max-length": 1, "max-length-bytes": 1, "message-ttl": 1}}
	if err := s.SetPolicy(t.Context(), policy); err != nil {
		t.Fatal(err)
	}
	l := leadNamed(t, s, "q")
	old := l.keepSettings()
	if err := s.DeletePolicy(t.Context(), "/", "p"); err != nil {
		t.Fatal(err)
	}
	published(t, s, "q", "", "a", "b", "c")
	l.awaitScreened(t.Context())
	stored := time.Now()
	until(t, "the old time to live is over", func() bool { return time.Since(stored) > 5*time.Millisecond })
	l.shorten(old)
	l.expire(t.Context(), old)
	if ready, _, err := s.counts(t.Context(), s.node.Image().Queue("/", "q")); err != nil || ready != 3 {
		t.Errorf("%d messages are ready, want 3: %v", ready, err)
	}
}
