package ledger

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// A log from an earlier version must always give the same ledger, because replicas of different versions apply the same
// entries, and a broker reads its old log. So this test's files never change. A new rule is a new setting or command,
// and gets its own log:
//
//	BALSA_LEDGER_RECORD=name go test -run TestRuleQ5OldLogs ./service/queue/ledger
func TestRuleQ5OldLogs(t *testing.T) {
	if name := os.Getenv("BALSA_LEDGER_RECORD"); name != "" {
		writeLog(t, filepath.Join("testdata", name))
	}
	logs, err := filepath.Glob(filepath.Join("testdata", "*.log"))
	if err != nil || len(logs) == 0 {
		t.Fatal("no logs", err)
	}
	for _, path := range logs {
		log, want := read(t, path), read(t, path[:len(path)-len(".log")]+".state")
		l := New()
		for entry := 1; len(log) > 0; entry++ {
			records, n := binary.Uvarint(log)
			size, m := binary.Uvarint(log[n:])
			log = log[n+m:]
			if records > 0 {
				l.Extend(l.End() + int64(records))
			} else if _, err := l.Apply(log[:size]); err != nil {
				t.Fatal(err)
			}
			log = log[size:]
			if entry%stateEvery > 0 {
				continue
			}
			size, n = binary.Uvarint(want)
			state := want[n:][:size]
			want = want[n:][size:]
			if !bytes.Equal(l.Snapshot(), state) {
				t.Fatalf("%s gives another ledger than it did, after entry %d", path, entry)
			}
			if err := l.Restore(state); err != nil || !bytes.Equal(l.Snapshot(), state) {
				t.Fatalf("%s: the snapshot after entry %d is read in another way: %v", path, entry, err)
			}
		}
	}
}

// stateEvery is how many entries lie between two snapshots in a .state file. Each has its size before it.
const stateEvery = 50

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// writeLog writes a random log, and the ledgers that it gives. An entry is its records, the size of its frame, and the
// frame. The ledger is a standby for the first half of the log, and then fails over.
func writeLog(t *testing.T, path string) {
	t.Helper()
	r := rand.New(rand.NewPCG(5, 5))
	l, source, n := New(), New(), newNaive()
	n.more, n.links = true, true
	var log, states []byte
	for entry := range 40 * stateEvery {
		records, frame := r.Int64N(5)*r.Int64N(2), []byte(nil)
		role := map[int]Command{
			0: set(Standby, StandbyOn), 20 * stateEvery: set(Standby, StandbyFailedOver),
			30 * stateEvery: set(Paused, 1), 33 * stateEvery: set(Paused, 0),
		}
		if c, changes := role[entry]; changes {
			records = 0
			frame, _ = l.AppendFrame(nil, n.time, []Command{c})
			if _, err := l.Apply(frame); err != nil {
				t.Fatal(err)
			}
		} else if records > 0 {
			n.extend(records)
			l.Extend(n.end)
			source.Extend(n.end)
		} else if l.Standby() && r.IntN(4) == 0 {
			frame = follow(t, l, source)
		} else {
			frame = randomFrame(r, source, n)
			for _, each := range []*Ledger{l, source} {
				if _, err := each.Apply(frame); err != nil {
					t.Fatal(err)
				}
			}
		}
		log = binary.AppendUvarint(log, uint64(records))
		log = append(binary.AppendUvarint(log, uint64(len(frame))), frame...)
		if (entry+1)%stateEvery == 0 {
			state := l.Snapshot()
			states = append(binary.AppendUvarint(states, uint64(len(state))), state...)
		}
	}
	for name, b := range map[string][]byte{".log": log, ".state": states} {
		if err := os.WriteFile(path+name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
