package replica

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
)

const (
	probeTimeout   = time.Second
	reportsTimeout = 2 * time.Second
)

// Prober asks brokers for the current state of their replicas.
type Prober struct {
	Replicas *Table
	Peers    interface {
		calls.Caller
		Alive(id int32) bool
	}
}

// IsRunning asks a replica's broker whether the replica is running with an intact log. Call it before making a quorum
// depend on the replica, because other information may be out of date. Detecting a dead broker takes seconds, and does
// not reveal a lost replica on a live broker. The in-sync set covers the last 30 seconds.
func (pr *Prober) IsRunning(ctx context.Context, r partition.Replica) bool {
	if !pr.Peers.Alive(r.Node) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	b, err := pr.FetchReports(ctx, r.Node, binary.AppendUvarint(nil, r.ID))
	if err != nil {
		return false
	}
	s, err := DecodeReports(b)
	return err == nil && len(s) == 1 && s[0].Clean()
}

// FetchReports sends a list of replica IDs to a broker, and returns its encoded reports.
func (pr *Prober) FetchReports(ctx context.Context, node int32, payload []byte) ([]byte, error) {
	if node == pr.Replicas.self {
		return pr.Replicas.AnswerReports(payload)
	}
	ctx, cancel := context.WithTimeout(ctx, reportsTimeout)
	defer cancel()
	return pr.Peers.Call(ctx, node, wire.KindRecovery, payload)
}

// AnswerReports responds with the reports of the requested local replicas.
func (rs *Table) AnswerReports(payload []byte) ([]byte, error) {
	var out []byte
	for r := (&wire.Reader{Rest: payload}); len(r.Rest) > 0; {
		id := r.Uvarint()
		if r.Bad {
			return nil, wire.ErrMalformed
		}
		out = rs.report(id).Encode(out)
	}
	return out, nil
}

func (rs *Table) report(id uint64) Report {
	if r, ok := rs.Get(id); ok {
		rs.Load(r)
		rs.LoadJoining(r, rs.host.OpenPartition) // a recovery waits for the reports of all replicas on live brokers
	}
	rs.mu.RLock()
	r := rs.byID[id]
	if r == nil || !r.life.isIdle() {
		rs.mu.RUnlock()
		return Report{}
	}
	position := r.life.log
	rs.mu.RUnlock()
	if position != nil {
		return Report{State: ReportUnclean, LogPosition: *position}
	}
	p := r.Partition()
	if p == nil {
		return Report{}
	}
	switch s := p.Status(); {
	case s.State == "leader" && !s.Asleep: // a stand-in may be out of date
		return Report{State: ReportLeader, LogPosition: p.LogPosition()}
	case s.State == "leader", s.State == "follower", s.State == "candidate":
		return Report{State: ReportClean, LogPosition: p.LogPosition()}
	}
	return Report{}
}

// Report is the state that a replica reports for recovery after a power loss (safety rule 13).
type Report struct {
	State ReportState
	partition.LogPosition
}

type ReportState uint8

const (
	ReportNone    ReportState = iota // the replica did not respond, is not open yet, or is damaged
	ReportUnclean                    // the replica's log may lack entries that it acknowledged
	ReportClean                      // running with an intact log, as a follower or candidate
	ReportLeader                     // running with an intact log, as the leader
)

func (s Report) Clean() bool { return s.State == ReportClean || s.State == ReportLeader }

func (s Report) End() meta.LogEnd { return meta.LogEnd{Term: s.LastTerm, Index: s.LastIndex} }

func (s ReportState) String() string {
	return [...]string{"not heard", "unclean", "clean", "clean, leader"}[s]
}

// Encode appends a report. A KindRecovery request is a list of replica IDs, and the response has one report for each:
//
//	state (1 byte), and unless it is ReportNone these uvarints:
//	term | last term | last index | log end | known + 1 | flushed (ms, 0: unknown) | number of voters
//	for each voter: node | ID
func (s Report) Encode(b []byte) []byte {
	b = append(b, byte(s.State))
	if s.State == ReportNone {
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

func DecodeReports(b []byte) ([]Report, error) {
	var out []Report
	r := wire.Reader{Rest: b}
	for len(r.Rest) > 0 && !r.Bad {
		s := Report{State: ReportState(r.Byte())}
		if s.State > ReportLeader {
			return nil, wire.ErrMalformed
		}
		if s.State != ReportNone {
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
