package datadir

import (
	"testing"

	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// Rule Q14: after MarkQueues returns, the directory durably has format 3. Until then it has the old or the new format,
// and nothing else changes.
func TestRuleQ14MarkIsDurable(t *testing.T) {
	was := Identity{Format: FormatVersion, NodeID: 1, Incarnation: 5, ClusterID: "x", Generation: 2}
	marked := was
	marked.Format = QueuesFormat
	for seed := range uint64(10) {
		for at, crashed := 1, true; crashed; at++ {
			fsys := crashfs.New(seed)
			if err := was.Save(fsys, "/"); err != nil {
				t.Fatal(err)
			}
			fsys.CrashAt(at)
			h := &Held{dir: "/"}
			err := h.MarkQueues(fsys)
			if err == nil {
				err = h.MarkQueues(fsys)
			}
			crashed = fsys.Crashed()
			if id, lerr := Load(fsys.Crash(), "/", 1); lerr != nil || id != marked && (id != was || err == nil) {
				t.Fatalf("power lost at sync %d, MarkQueues said %v: %+v, %v", at, err, id, lerr)
			}
		}
	}
}

// A recovery preserves the directory's format.
func TestRecoveryKeepsTheFormat(t *testing.T) {
	for format, want := range map[int][2]int{
		1: {0, 1}, FormatVersion: {0, FormatVersion}, QueuesFormat: {0, QueuesFormat},
		1001: {formatRecovers, FormatVersion}, 1002: {formatJoins, FormatVersion}, 1003: {formatRecovers, QueuesFormat}, 1004: {formatJoins, QueuesFormat},
		SharesFormat: {0, SharesFormat}, 1005: {formatRecovers, SharesFormat}, 1006: {formatJoins, SharesFormat},
	} {
		if doing, then := (Identity{Format: format}).recovery(); [2]int{doing, then} != want {
			t.Errorf("format %d: %d, then %d; want %v", format, doing, then, want)
		}
	}
}
