package cluster

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

// replicaReport is how one replica answers when a partition that lost power is to be brought back (safety rule 13).
type replicaReport struct {
	state reportState
	partition.Standing
}

type reportState uint8

const (
	reportNone    reportState = iota // no answer, not open yet, or damaged: nothing is known of its log
	reportUnclean                    // unclean: its log may lack what it confirmed
	reportClean                      // clean
	reportLeader                     // clean, and its Raft leads
)

func (s replicaReport) clean() bool { return s.state == reportClean || s.state == reportLeader }

func (s replicaReport) end() meta.LogEnd { return meta.LogEnd{Term: s.LastTerm, Index: s.LastIndex} }

func (s reportState) String() string {
	return [...]string{"not heard", "unclean", "clean", "clean, leader"}[s]
}

// recoveryDecision says what becomes of a partition with unclean replicas. It is pure: the same answers give the same judgement on
// every broker.
type recoveryDecision struct {
	do      recoveryAction
	missing []meta.Replica // not heard, and may come back
	best    meta.Replica   // the highest (last term, last index) of those heard; zero: nobody has a log
	last    meta.LogEnd    // of best
	term    uint64         // above all that were seen
	loss    meta.Loss      // should it go on from best; without the time
}

type recoveryAction uint8

const (
	recoveryWait    recoveryAction = iota // somebody is missing whose log may be longer
	recoveryElect                         // clean voters can elect a leader: wait for that
	recoveryReplace                       // a leader and a majority of its voters are clean: unclean replicas are dispensable
	recoveryChoose                        // all were heard, and nobody can be elected: go on from best
)

// termMargin is added to the term when voters were not heard: one of them may have seen a higher one.
const termMargin = 1000

// present lists the replicas of a partition that may still answer, sooner or later. One on a disk that its broker had before is among
// them: the disk may come back (onReplacedDisk). All others are gone for ever: their ids are never given again.
func present(img *meta.Image, p *meta.Partition) []meta.Replica {
	return slices.DeleteFunc(slices.Concat(p.Replicas, p.Removing), func(r meta.Replica) bool {
		return img.Brokers[r.Node] == nil || r.Incarnation == 0
	})
}

// onReplacedDisk says whether a replica is on another disk than its broker has now.
func onReplacedDisk(img *meta.Image, r meta.Replica) bool {
	b := img.Brokers[r.Node]
	return b != nil && r.Incarnation != b.Incarnation
}

// decideRecovery a partition by the answers (by id) of the replicas that are present.
func decideRecovery(present []meta.Replica, heard map[uint64]replicaReport) recoveryDecision {
	j := recoveryDecision{do: recoveryChoose, loss: meta.Loss{Known: -1}}
	elect, lead := false, false
	for _, r := range present {
		s := heard[r.ID]
		if s.state == reportNone {
			j.missing = append(j.missing, r)
			continue
		}
		j.term = max(j.term, s.Term+1)
		j.loss.Known = max(j.loss.Known, s.Known)
		if b := heard[j.best.ID]; s.LastIndex > 0 && (j.best.ID == 0 || b.end().Before(s.end()) || b.end() == s.end() && s.clean() && !b.clean()) {
			j.best = r
		}
		// A learner that is being filled has the group's configuration of long ago.
		votes := slices.ContainsFunc(s.Voters, func(v partition.Replica) bool { return v.ID == r.ID })
		if votes && s.clean() && cleanMajority(s.Voters, heard) {
			elect = true
			lead = lead || s.state == reportLeader
		}
	}
	b := heard[j.best.ID]
	j.last = b.end()
	j.loss.Node, j.loss.Replica, j.loss.LogEnd, j.loss.Unheard = j.best.Node, j.best.ID, b.LogEnd, int32(len(j.missing))
	j.loss.Since = durableBefore(b.Voters, heard)
	if len(j.missing) > 0 {
		j.term += termMargin
	}
	switch {
	case lead:
		j.do = recoveryReplace
	case elect:
		j.do = recoveryElect
	case len(j.missing) > 0 || j.best.ID == 0:
		j.do = recoveryWait
	}
	return j
}

func cleanMajority(voters []partition.Replica, heard map[uint64]replicaReport) bool {
	n := 0
	for _, v := range voters {
		if heard[v.ID].clean() {
			n++
		}
	}
	return n > len(voters)/2
}

// durableBefore is a time (ms since 1970) before which everything acknowledged is in the best log: a majority had stored it,
// each of these had it on disk by the time that it can prove, and the best log is at least as long as theirs. 0: unknown.
func durableBefore(voters []partition.Replica, heard map[uint64]replicaReport) int64 {
	since, n := int64(0), 0
	for _, v := range voters {
		s, ok := heard[v.ID]
		if !ok || s.state == reportNone {
			continue
		}
		if s.Flushed.IsZero() {
			return 0
		}
		if ms := s.Flushed.UnixMilli(); n == 0 || ms < since {
			since = ms
		}
		n++
	}
	if n+len(voters)/2+1 <= len(voters) {
		return 0 // a majority of others may have acknowledged something
	}
	return since
}

// Questions of kindRecovery are replica ids; answers, in their order:
//
//	state 1 | unless unheard: term, last term, last index, log end, known + 1, flushed (ms, 0: unknown), number of voters:
//	uvarints | voters: node, id: uvarints
func (s replicaReport) encode(b []byte) []byte {
	b = append(b, byte(s.state))
	if s.state == reportNone {
		return b
	}
	flushed := uint64(0)
	if !s.Flushed.IsZero() {
		flushed = uint64(s.Flushed.UnixMilli())
	}
	for _, v := range []uint64{
		s.Term, s.LastTerm, s.LastIndex, uint64(s.LogEnd), uint64(s.Known + 1), flushed, uint64(len(s.Voters)),
	} {
		b = binary.AppendUvarint(b, v)
	}
	for _, v := range s.Voters {
		b = binary.AppendUvarint(b, uint64(uint32(v.Node)))
		b = binary.AppendUvarint(b, v.ID)
	}
	return b
}

func decodeReports(b []byte) ([]replicaReport, error) {
	var out []replicaReport
	r := wire.Reader{Rest: b}
	for len(r.Rest) > 0 && !r.Bad {
		s := replicaReport{state: reportState(r.Byte())}
		if s.state > reportLeader {
			return nil, wire.ErrMalformed
		}
		if s.state != reportNone {
			s.Term, s.LastTerm, s.LastIndex = r.Uvarint(), r.Uvarint(), r.Uvarint()
			s.LogEnd, s.Known = int64(r.Uvarint()), int64(r.Uvarint())-1
			if ms := r.Uvarint(); ms > 0 {
				s.Flushed = time.UnixMilli(int64(ms))
			}
			n := r.Uvarint()
			if n > uint64(len(r.Rest)) {
				return nil, wire.ErrMalformed
			}
			for range n {
				s.Voters = append(s.Voters, partition.Replica{Node: wire.Int32(&r), ID: r.Uvarint()})
			}
		}
		if r.Bad {
			return nil, wire.ErrMalformed
		}
		out = append(out, s)
	}
	return out, nil
}
