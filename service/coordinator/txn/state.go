package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/service/coordinator"
)

var _ coordinator.State = (*State)(nil)

// State is the replicated state of one partition of __transaction_state: the last record of each transactional id. The
// runtime serializes the calls. A Txn is immutable, so readers may keep it without copying.
type State struct {
	txns  map[string]*Txn
	open  map[string]*Txn // the ids with an ongoing or prepared transaction
	teams coordinator.TeamCounts
}

// NewState is the state of an empty partition.
func NewState() *State {
	return &State{txns: map[string]*Txn{}, open: map[string]*Txn{}}
}

// Get returns the state of an id, or nil.
func (s *State) Get(id string) *Txn { return s.txns[id] }

// Len is the number of ids.
func (s *State) Len() int { return len(s.txns) }

// isFull reports whether a limit forbids a new id.
func (s *State) isFull(id string) bool { return s.Len() >= maxIDs || s.teams.Beside(id) >= maxTeamIDs }

// put stores t, or deletes the id if t is nil.
func (s *State) put(id string, t *Txn) {
	delete(s.open, id)
	if s.txns[id] != nil {
		s.teams.Add(id, -1)
	}
	if t == nil {
		delete(s.txns, id)
		return
	}
	s.txns[id] = t
	s.teams.Add(id, +1)
	if t.open() {
		s.open[id] = t
	}
}

// replay applies a committed record. A record that it cannot decode changes nothing.
func (s *State) replay(key, value []byte) error {
	id, err := decodeKey(key)
	if err != nil {
		return err
	}
	if value == nil {
		s.put(id, nil)
		return nil
	}
	t, err := decode(id, value)
	if err != nil {
		return err
	}
	s.put(id, t)
	return nil
}

// Equal states have equal snapshots. Keys and values are encoded as in the log:
//
//	version (1) | ids uvarint | per id, sorted: key length uvarint, key, value length uvarint, value
const snapshotVersion = 1

var errSnapshot = errors.New("txn: not a snapshot")

// Snapshot of the state.
func (s *State) Snapshot() []byte {
	b := binary.AppendUvarint([]byte{snapshotVersion}, uint64(len(s.txns)))
	for _, id := range slices.Sorted(maps.Keys(s.txns)) {
		for _, part := range [][]byte{encodeKey(id), s.txns[id].encode()} {
			b = binary.AppendUvarint(b, uint64(len(part)))
			b = append(b, part...)
		}
	}
	return b
}

// Restore replaces the state with a snapshot, which may be empty. After an error the state is unchanged.
func (s *State) Restore(b []byte) error {
	fresh := NewState()
	if len(b) > 0 {
		if b[0] != snapshotVersion {
			return fmt.Errorf("%w: version %d", errSnapshot, b[0])
		}
		r := binfields.Reader{Rest: b[1:]}
		for range r.Count(r.Uvarint(), 2) {
			key, value := r.Bytes(r.Count(r.Uvarint(), 1)), r.Bytes(r.Count(r.Uvarint(), 1))
			if r.Bad {
				break
			}
			if err := fresh.replay(key, value); err != nil {
				return fmt.Errorf("%w: %w", errSnapshot, err)
			}
		}
		if r.Bad || len(r.Rest) > 0 {
			return fmt.Errorf("%w: its length is wrong", errSnapshot)
		}
	}
	*s = *fresh
	return nil
}

// Replay implements coordinator.State. It ignores transactional records, which this topic never has.
func (s *State) Replay(r coordinator.Record, at coordinator.Position) {
	if at.ProducerID < 0 {
		_ = s.replay(r.Key, r.Value) // every replica skips an unreadable record
	}
}

func (*State) EndTxn(int64, int16, bool) {}

// Bytes returns the approximate memory of the state.
func (s *State) Bytes() (n int64) {
	const txnBytes = 300
	for id := range s.txns {
		n += txnBytes + int64(len(id))
	}
	return n
}
