package repair

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/leaders"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

var (
	r1 = partition.Replica{Node: 1, ID: 11}
	r2 = partition.Replica{Node: 2, ID: 12}
	r3 = partition.Replica{Node: 3, ID: 13}
)

func servers(voters []partition.Replica, learners ...partition.Replica) (out []raft.Server) {
	for _, r := range voters {
		out = append(out, raft.Server{Suffrage: raft.Voter, ID: r.ServerID()})
	}
	for _, r := range learners {
		out = append(out, raft.Server{Suffrage: raft.Nonvoter, ID: r.ServerID()})
	}
	return out
}

func metaReplicas(rs ...partition.Replica) (out []meta.Replica) {
	for _, r := range rs {
		out = append(out, meta.Replica{Node: r.Node, ID: r.ID, Incarnation: 1})
	}
	return out
}

// Rule 13 as a table of the replicas' reports and the resulting decision. The replicas are 1/11, 2/12, 3/13, and 4/14
// as a fourth.
func TestRule13Judge(t *testing.T) {
	r4 := partition.Replica{Node: 4, ID: 14}
	three := []partition.Replica{r1, r2, r3}
	at := func(state replica.ReportState, term, index uint64, voters ...partition.Replica) replica.Report {
		if voters == nil {
			voters = three
		}
		return replica.Report{
			State: state,
			Term:  term + 1, LastTerm: term, LastIndex: index, LogEnd: int64(index), Known: int64(index),
			Flushed: time.UnixMilli(int64(index)), Voters: voters,
		}
	}
	for _, c := range []struct {
		what    string
		present []partition.Replica
		heard   map[uint64]replica.Report
		do      recoveryAction
		best    partition.Replica
		missing int
	}{
		{"all unclean: the longest", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportUnclean, 5, 95), 13: at(replica.ReportUnclean, 4, 99)}, recoveryChoose, r2, 0},
		{"equals: the first", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportUnclean, 5, 90), 13: at(replica.ReportUnclean, 5, 90)}, recoveryChoose, r1, 0},
		{"equals: a clean one", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportClean, 5, 90), 13: at(replica.ReportUnclean, 5, 90)}, recoveryChoose, r2, 0},
		{"the clean one stopped before the others went on", three, map[uint64]replica.Report{11: at(replica.ReportClean, 4, 100), 12: at(replica.ReportUnclean, 5, 120), 13: at(replica.ReportUnclean, 5, 130)}, recoveryChoose, r3, 0},
		{"one is missing: it may have the longest", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportUnclean, 5, 95)}, recoveryWait, r2, 1},
		{"one does not open", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportUnclean, 5, 95), 13: {}}, recoveryWait, r2, 1},
		{"a clean majority without a leader", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportClean, 5, 95), 13: at(replica.ReportClean, 5, 95)}, recoveryElect, r2, 0},
		{"a clean majority with a leader", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportLeader, 5, 95), 13: at(replica.ReportClean, 5, 95)}, recoveryReplace, r2, 0},
		{"a leader whose followers are gone", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportLeader, 5, 95), 13: at(replica.ReportUnclean, 5, 93)}, recoveryChoose, r2, 0},
		{"a leader and one that is not heard", three, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportLeader, 5, 95)}, recoveryWait, r2, 1},
		{"a disk that was replaced may come back", []partition.Replica{r1, r2, r3, r4}, map[uint64]replica.Report{
			11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportUnclean, 5, 95), 14: {State: replica.ReportClean},
		}, recoveryWait, r2, 1},
		{"a learner that is being filled knows the voters of long ago", []partition.Replica{r1, r2, r4}, map[uint64]replica.Report{
			11: at(replica.ReportClean, 5, 95, r1, r2), 12: at(replica.ReportUnclean, 5, 90, r1, r2), 14: at(replica.ReportClean, 1, 2, r1),
		}, recoveryChoose, r1, 0},
		{"a learner with the longest log", []partition.Replica{r1, r2, r3, r4}, map[uint64]replica.Report{
			11: at(replica.ReportUnclean, 5, 90), 12: at(replica.ReportUnclean, 5, 95), 13: at(replica.ReportUnclean, 5, 94), 14: at(replica.ReportClean, 5, 99),
		}, recoveryChoose, r4, 0},
		{"a single replica", []partition.Replica{r1}, map[uint64]replica.Report{11: at(replica.ReportUnclean, 5, 90, r1)}, recoveryChoose, r1, 0},
		{"nobody has a log", []partition.Replica{r1}, map[uint64]replica.Report{11: {State: replica.ReportUnclean}}, recoveryWait, partition.Replica{}, 0},
	} {
		j := decideRecovery(metaReplicas(c.present...), c.heard)
		if j.do != c.do || j.best.ID != c.best.ID || len(j.missing) != c.missing {
			t.Errorf("%s: %+v", c.what, j)
		}
		for _, s := range c.heard {
			if j.term <= s.Term && s.State != replica.ReportNone || c.missing > 0 && j.term < termMargin {
				t.Errorf("%s: term %d, seen %d", c.what, j.term, s.Term)
			}
		}
		if c.best.ID != 0 && j.last != c.heard[c.best.ID].End() {
			t.Errorf("%s: %+v", c.what, j)
		}
		// Whoever decides, decides alike.
		turned := metaReplicas(c.present...)
		slices.Reverse(turned)
		if k := decideRecovery(turned, c.heard); k.do != j.do || k.last != j.last || k.term != j.term {
			t.Errorf("%s: %+v, in another order %+v", c.what, j, k)
		}
	}
}

// A replica whose disk was replaced is asked for until it has left the group, or was given up.
func TestRule13FormerDiskIsPresent(t *testing.T) {
	img := meta.NewImage()
	img.Brokers = map[int32]*meta.Broker{1: {ID: 1, Incarnation: 7}, 2: {ID: 2, Incarnation: 9}}
	p := &meta.Partition{
		Replicas: []meta.Replica{{Node: 1, ID: 11, Incarnation: 7}, {Node: 2, ID: 14, Incarnation: 9}},
		Removing: []meta.Replica{{Node: 2, ID: 12, Incarnation: 8}, {Node: 1, ID: 10}, {Node: 3, ID: 13, Incarnation: 5}},
	}
	var ids []uint64
	for _, r := range present(img, p) {
		ids = append(ids, r.ID)
	}
	if !slices.Equal(ids, []uint64{11, 14, 12}) ||
		!img.OnReplacedDisk(p.Removing[0]) || img.OnReplacedDisk(p.Replicas[1]) {
		t.Errorf("present: %v", ids)
	}
}

// What the loss event says: how much is known to be lost, and the time before which nothing is.
func TestRule13LossIsBounded(t *testing.T) {
	three := []partition.Replica{r1, r2, r3}
	s := func(end, known, flushed int64) replica.Report {
		x := replica.Report{
			State: replica.ReportUnclean, Term: 6, LastTerm: 5, LastIndex: uint64(end), LogEnd: end,
			Known: known, Voters: three,
		}
		if flushed > 0 {
			x.Flushed = time.UnixMilli(flushed)
		}
		return x
	}
	for _, c := range []struct {
		what                    string
		heard                   map[uint64]replica.Report
		end, known, since, miss int64
	}{
		{"all", map[uint64]replica.Report{11: s(90, 80, 1000), 12: s(95, 99, 2000), 13: s(91, -1, 3000)}, 95, 99, 1000, 0},
		{"no mark survived", map[uint64]replica.Report{11: s(90, -1, 0), 12: s(95, -1, 0), 13: s(91, -1, 0)}, 95, -1, 0, 0},
		{"one cannot prove", map[uint64]replica.Report{11: s(90, -1, 0), 12: s(95, 80, 2000), 13: s(91, 80, 2000)}, 95, 80, 0, 0},
		{"one is missing: two of three meet every majority", map[uint64]replica.Report{11: s(90, 80, 1000), 12: s(95, 99, 2000)}, 95, 99, 1000, 1},
		{"two are missing: they may have acknowledged all of it", map[uint64]replica.Report{11: s(90, 80, 1000)}, 90, 80, 0, 2},
	} {
		l := decideRecovery(metaReplicas(three...), c.heard).loss
		if l.LogEnd != c.end || l.Known != c.known || l.Since != c.since || int64(l.Unheard) != c.miss {
			t.Errorf("%s: %+v", c.what, l)
		}
	}
}

func TestStandsOnTheWire(t *testing.T) {
	in := []replica.Report{
		{},
		{State: replica.ReportClean, Known: -1},
		{
			State: replica.ReportUnclean,
			Term:  9, LastTerm: 8, LastIndex: 300, LogEnd: 200, Known: 250, Flushed: time.UnixMilli(1234),
			Voters: []partition.Replica{r1, {Node: 7, ID: 1 << 40}},
		},
	}
	var b []byte
	for _, s := range in {
		b = s.Encode(b)
	}
	out, err := replica.DecodeReports(b)
	if err != nil || fmt.Sprint(out) != fmt.Sprint(in) {
		t.Errorf("%v, %v", out, err)
	}
	for n := range len(b) - 1 {
		if out, err := replica.DecodeReports(b[:n]); err == nil && len(out) >= len(in) {
			t.Errorf("%d of %d bytes are taken for all", n, len(b))
		}
	}
	for _, bad := range [][]byte{{9}, append([]byte{byte(replica.ReportClean), 1, 1, 1, 1, 1, 1}, 200, 1)} {
		if _, err := replica.DecodeReports(bad); err == nil {
			t.Errorf("%x is taken", bad)
		}
	}
}

// A replica that refused a choice, because it had lost more data by then, is chosen again in a term that it has not
// refused.
func TestChoiceAnewHasAnotherTerm(t *testing.T) {
	n := &Recoverer{leaders: leaders.NewTable(), now: time.Now}
	q := &recoveryQuery{t: &meta.Topic{}, p: &meta.Partition{Recovery: &meta.Recovery{Term: 8}}}
	if c := n.choice(q, recoveryDecision{term: 8}); c.Term != 9 {
		t.Errorf("term %d", c.Term)
	}
}

// After a leadership transfer there may briefly be no leader, or the new leader may not yet know which replicas are in
// sync. The rebuild waits for that. A lasting refusal is reported.
func TestRebuildGoesOnAfterHandingOver(t *testing.T) {
	for _, c := range []struct {
		answers []api.Rebuild // the last one is repeated
		want    api.Rebuild
	}{
		{[]api.Rebuild{{HandsOver: true}, {Refused: noLeaderKnown}, {Refused: "not in sync"}, {Successor: 7}}, api.Rebuild{Successor: 7}},
		{[]api.Rebuild{{HandsOver: true}, {Refused: noLeaderKnown}, {HandsOver: true}, {Refused: noLeaderKnown}, {Successor: 7}}, api.Rebuild{Successor: 7}},
		{[]api.Rebuild{{HandsOver: true}, {Refused: "broker 2 is gone"}}, api.Rebuild{Refused: "broker 2 is gone"}},
		{[]api.Rebuild{{Refused: noLeaderKnown}, {Successor: 7}}, api.Rebuild{Refused: noLeaderKnown}},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked := 0
			b, err := rebuildSteps(t.Context(), true, func() (*api.Rebuild, error) {
				b := c.answers[min(asked, len(c.answers)-1)]
				asked++
				return &b, nil
			})
			if err != nil || b.Refused != c.want.Refused || b.Successor != c.want.Successor {
				t.Errorf("%+v, %v; want %+v", b, err, c.want)
			}
		})
	}
}

// A damaged replica is replaced one at a time. But of three where one votes and two are new, a damaged new one is replaced at once: the other
// waits for it.
func TestRebuildOfALearnerWaitsForNobody(t *testing.T) {
	target := metaReplicas(r1, r2, r3)
	if r, ok := rebuildWaitsFor(target, target[1], servers([]partition.Replica{r1}, r2, r3)); ok {
		t.Errorf("the damaged learner waits for %s", r)
	}
	if r, ok := rebuildWaitsFor(target, target[1], servers([]partition.Replica{r1, r2}, r3)); !ok || r != target[2] {
		t.Errorf("a damaged voter is replaced while another replica does not vote: %s, %v", r, ok)
	}
	if r, ok := rebuildWaitsFor(target, target[1], servers([]partition.Replica{r1, r2, r3})); ok {
		t.Errorf("the damaged voter waits for %s", r)
	}
}

// Older brokers use these routes during a rolling upgrade.
func TestMethodsKeepTheirRoutes(t *testing.T) {
	for _, c := range [][2]calls.Route{
		{calls.Route(methodDamaged), {Kind: 39, Envelope: calls.Plain}},
		{calls.Route(methodRebuild), {Kind: 44, Envelope: calls.Plain}},
	} {
		if got, want := c[0], c[1]; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
