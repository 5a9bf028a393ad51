package ledger

import (
	"bytes"
	"testing"
)

// A batch without messages is settled immediately if no record waits before it, and otherwise keeps its position.
func TestSkip(t *testing.T) {
	l := New()
	l.Skip(1)
	if l.Start() != 1 || l.End() != 1 || l.Ready() != 0 {
		t.Errorf("an empty ledger: start %d, end %d, %d ready", l.Start(), l.End(), l.Ready())
	}
	l.Extend(3)
	l.Skip(4)
	if l.Start() != 1 || l.End() != 4 || l.Ready() != 3 {
		t.Errorf("behind two records: start %d, end %d, %d ready", l.Start(), l.End(), l.Ready())
	}
	again := New()
	if err := again.Restore(l.Snapshot()); err != nil || !bytes.Equal(again.Snapshot(), l.Snapshot()) {
		t.Errorf("restored: %v", err)
	}
}
