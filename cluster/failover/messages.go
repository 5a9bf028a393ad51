package failover

import (
	"encoding/binary"

	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

// question asks for the state of one replica. It includes the asking replica's log position, so that the receiver can
// postpone its own election if the asking replica is more up to date.
type question struct {
	group  uint64 // the asked replica's id
	asker  partition.Replica
	term   uint64
	last   logPosition
	before bool // the asking replica wins a tie
}

type logPosition struct{ term, index uint64 }

// A request is a sequence of questions:
//
//	asked replica 8 | asking node 4 | asking replica 8 | term 8 | last term 8 | last index 8 | flags 1 (bit 0: wins ties)
const questionSize = 45

func (q question) encode(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(b, q.group)
	b = le.AppendUint32(b, uint32(q.asker.Node))
	b = le.AppendUint64(b, q.asker.ID)
	b = le.AppendUint64(b, q.term)
	b = le.AppendUint64(b, q.last.term)
	b = le.AppendUint64(b, q.last.index)
	var f byte
	if q.before {
		f = 1
	}
	return append(b, f)
}

func decodeQuestions(b []byte) ([]question, error) {
	if len(b)%questionSize != 0 {
		return nil, wire.ErrMalformed
	}
	le := binary.LittleEndian
	out := make([]question, 0, len(b)/questionSize)
	for ; len(b) > 0; b = b[questionSize:] {
		out = append(out, question{
			group: le.Uint64(b), asker: partition.Replica{Node: int32(le.Uint32(b[8:])), ID: le.Uint64(b[12:])},
			term: le.Uint64(b[20:]), last: logPosition{term: le.Uint64(b[28:]), index: le.Uint64(b[36:])}, before: b[44]&1 != 0,
		})
	}
	return out, nil
}

// The response has one answer per question. The flags are voter (bit 0), lost (bit 1) and busy (bit 3). Older brokers
// never set bit 3, and may set bit 2, which is ignored.
//
//	state 1 | flags 1 | term 8 | last term 8 | last index 8 | leader node 4 | leader replica 8
const answerSize = 38

func (s answer) encode(b []byte) []byte {
	le := binary.LittleEndian
	var f byte
	for i, v := range []bool{s.voter, s.lost, false, s.busy} {
		if v {
			f |= 1 << i
		}
	}
	b = append(b, byte(s.state), f)
	b = le.AppendUint64(b, s.term)
	b = le.AppendUint64(b, s.lastTerm)
	b = le.AppendUint64(b, s.lastIndex)
	b = le.AppendUint32(b, uint32(s.leader.Node))
	return le.AppendUint64(b, s.leader.ID)
}

func decodeAnswers(b []byte) ([]answer, error) {
	if len(b)%answerSize != 0 {
		return nil, wire.ErrMalformed
	}
	le := binary.LittleEndian
	out := make([]answer, 0, len(b)/answerSize)
	for ; len(b) > 0; b = b[answerSize:] {
		out = append(out, answer{
			state: replicaState(b[0]), voter: b[1]&1 != 0, lost: b[1]&2 != 0, busy: b[1]&8 != 0,
			term: le.Uint64(b[2:]), lastTerm: le.Uint64(b[10:]), lastIndex: le.Uint64(b[18:]),
			leader: partition.Replica{Node: int32(le.Uint32(b[26:])), ID: le.Uint64(b[30:])},
		})
	}
	return out, nil
}
