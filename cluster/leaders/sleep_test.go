package leaders

import (
	"context"
	"encoding/binary"
	"log/slog"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

func asleep(p, epoch int32, failed partition.VoterSet) *Leadership {
	voters := []partition.Replica{{Node: 1, ID: 4}}
	at := &partition.SleepPoint{Term: uint64(epoch), Index: 9, Leader: 1, Voters: voters, InSync: 1}
	return &Leadership{Key: meta.PartitionKey{Partition: p}, Node: 1, Epoch: epoch, Asleep: at, Failed: failed}
}

// Within an epoch, sleep follows the leader's announcements and precedes a resignation. Failures add up.
func TestOrderOfSleepingEntries(t *testing.T) {
	table := NewTable()
	for i, step := range []struct {
		l      *Leadership
		kept   bool
		failed partition.VoterSet
	}{
		{&Leadership{Node: 1, Epoch: 5, Seq: 1}, true, 0},
		{asleep(0, 5, 0), true, 0},
		{&Leadership{Node: 1, Epoch: 5, Seq: 2}, false, 0},
		{asleep(0, 5, 1), true, 1},
		{asleep(0, 5, 4), true, 5},
		{asleep(0, 5, 1), false, 5},
		{asleep(0, 6, 0), true, 0},
		{&Leadership{Node: 1, Epoch: 6, Resigned: true}, true, 0},
		{asleep(0, 6, 2), false, 0},
	} {
		decoded, err := decodeLeaderships(step.l.encode(nil))
		if err != nil {
			t.Fatal(err)
		}
		kept := table.put(decoded[0])
		if l, _ := table.Get(meta.PartitionKey{}); kept != step.kept || l.Failed != step.failed {
			t.Errorf("step %d: kept %v, and the table has %+v", i, kept, l)
		}
	}
}

// changesFrom answers from another announcer, and counts the bytes.
type changesFrom struct {
	pulledFrom
	bytes *int
}

func (h changesFrom) Call(_ context.Context, _ int32, _ wire.Kind, payload []byte) ([]byte, error) {
	b, err := h.AnswerChanges(payload)
	*h.bytes += len(b)
	return b, err
}

// A difference between two tables costs its own size. An entry that was pruned too early comes back.
func TestOnlyChangesArePulled(t *testing.T) {
	log, bytes := slog.New(slog.DiscardHandler), 0
	peer := NewAnnouncer(t.Context(), nil, nil, NewTable(), 1, timing.Settings{}, nil, log)
	for p := range int32(20_000) {
		peer.table.put(asleep(p, 5, 0))
	}
	from := changesFrom{pulledFrom{peer}, &bytes}
	own := NewAnnouncer(t.Context(), from, from, NewTable(), 2, timing.Settings{}, nil, log)
	compare := func() (equal bool) {
		count, sum := peer.table.digest(1)
		bytes = 0
		own.AnswerDigest(1, binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, count), sum))
		own.wg.Wait()
		ownCount, ownSum := own.table.digest(1)
		return count == ownCount && sum == ownSum
	}
	if !compare() {
		t.Fatal("the first pull is incomplete")
	}
	peer.table.put(asleep(77, 6, 0))
	if !compare() || bytes > 100 {
		t.Errorf("one change took %d bytes, or is missing", bytes)
	}
	own.table.Prune(func(k meta.PartitionKey) bool { return k.Partition != 5 })
	if compare(); !compare() {
		t.Error("a pruned entry did not come back")
	}
}
