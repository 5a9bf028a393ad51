package safety

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/lease"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/sleep"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// survey asks the replicas of all groups for their positions (docs/design/operate.md). One goroutine uses it, once.
type survey struct {
	*Surveyor
	answers map[int32]bool // the brokers that work, and have answered every call so far
}

const (
	surveyCallTimeout = 2 * time.Second
	// surveyPatience is how long a voter may take to reach the position that another replica has reported.
	surveyPatience = 3 * time.Second
	// surveyOpening is how long a replica that reports nothing is asked again, because it may just be opening.
	surveyOpening = 250 * time.Millisecond
	// surveyBatch is the number of partitions in one call.
	surveyBatch = 2000
)

var errMetadataBehind = errors.New("this broker cannot confirm that its metadata is current")

// surveyPauses returns the pauses between two questions to a replica that lags.
func surveyPauses() retry.Backoff {
	return retry.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
}

// surveyCluster runs a survey, and evaluates it.
func (sv *Surveyor) surveyCluster(ctx context.Context) (*verdict, error) {
	if err := sv.lease.Fault(); err != nil {
		return nil, err
	}
	if sv.peers.Health().Stalled(sv.self) {
		return nil, fmt.Errorf("broker %d confirms nothing: %s", sv.self, sv.peers.FaultOf(sv.self))
	}
	if isolated, _ := sv.lease.Isolated(); isolated {
		return nil, lease.ErrIsolated
	}
	if !sv.locator.Compared() {
		return nil, metaclient.ErrOldMetadata
	}
	working := map[int32]bool{}
	for id := range sv.metadata.Image().Brokers {
		working[id] = sv.peers.Dependable(id)
	}
	s := survey{Surveyor: sv, answers: maps.Clone(working)}
	s.answers[sv.self] = true
	members, confirmed, err := s.askControllers(ctx)
	if err != nil {
		return nil, err
	}
	img := sv.metadata.Image()
	t := newStopTally(img, sv.metadata.Config(), sv.self, working, sv.peers.DiskFull)
	t.addController(members, confirmed)
	s.askPartitions(ctx, img, t.addPartition)
	intents := s.askStopIntents(ctx, img)
	for id, b := range t.brokers {
		b.WaitsToStop = intents[id] == intentWaiting
		if !b.Up {
			b.Fault = sv.faultOf(id)
			b.NotWorking = sv.peers.Alive(id) || b.Fault != ""
		}
	}
	return t.finish(), ctx.Err()
}

// FaultOf returns why a broker that runs is not dependable, or "" if it is down or no reason is known. A broker whose
// connections are refused counts as down everywhere else.
func (sv *Surveyor) faultOf(id int32) string {
	if why := sv.refusal(id); why != "" {
		return why
	}
	if sv.peers.Alive(id) {
		return sv.peers.FaultOf(id)
	}
	return ""
}

// askStopIntents returns the intents of the brokers that answer. It must be the survey's last call, because an older
// broker may refuse it.
func (s *survey) askStopIntents(ctx context.Context, img *meta.Image) map[int32]stopIntent {
	nodes := slices.Collect(maps.Keys(img.Brokers))
	return askBrokers(ctx, s, nodes, func(ctx context.Context, node int32) (stopIntent, error) {
		return methodStopIntent.Call(ctx, s.peers, node, struct{}{})
	})
}

// askControllers returns the members of the controller group, and the brokers whose members have applied this broker's
// log. It fails unless this broker has applied what the others had, because it would miss partitions or voters.
func (s *survey) askControllers(ctx context.Context) ([]controller.MemberStatus, map[int32]bool, error) {
	ctl, applied := s.ctl, map[int32]uint64{}
	var members []controller.MemberStatus
	var target uint64
	lagging := func() (nodes []int32) {
		for _, m := range members {
			if s.answers[m.Node] && applied[m.Node] < target {
				nodes = append(nodes, m.Node)
			}
		}
		return nodes
	}
	for began, pause := time.Now(), surveyPauses(); ; {
		current := ctl.Members()
		first := !slices.Equal(current, members)
		if first {
			members, target = current, ctl.Raft().LastIndex
			clear(applied)
		}
		for node, index := range askBrokers(ctx, s, lagging(), func(ctx context.Context, node int32) (uint64, error) {
			i := slices.IndexFunc(current, func(m controller.MemberStatus) bool { return m.Node == node })
			return ctl.Applied(ctx, current[i].Member)
		}) {
			applied[node] = index
			if first {
				target = max(target, index)
			}
		}
		settled := len(lagging()) == 0 && slices.Equal(members, ctl.Members())
		if settled || time.Since(began) >= surveyPatience || pause.Wait(ctx) != nil {
			break
		}
	}
	confirmed := map[int32]bool{}
	for node, index := range applied {
		confirmed[node] = index >= target
	}
	if !confirmed[s.self] || !slices.Equal(members, ctl.Members()) {
		return nil, nil, errMetadataBehind
	}
	return members, confirmed, nil
}

// askPartitions calls done with the positions of each partition. done must not keep its argument.
func (s *survey) askPartitions(ctx context.Context, img *meta.Image, done func(*groupPositions)) {
	var batch, waiting, spare []*groupPositions
	ask := func(groups []*groupPositions, waited time.Duration) {
		s.askSleeping(ctx, groups)
		s.askAwake(ctx, groups)
		for _, g := range groups {
			g.aim()
			switch {
			case waited > 0 && s.metadata.Image().TopicByID(g.topic.ID) == nil: // deleted meanwhile
			case waited < surveyPatience && g.awaits(waited < surveyOpening):
				waiting = append(waiting, g)
			default:
				done(g)
				spare = append(spare, g)
			}
		}
	}
	sleeps := s.sleep.IdleTime() > 0
	for t := range img.Topics() {
		if t.Temporary() {
			continue
		}
		for i := range t.Partitions {
			if len(spare) == 0 {
				spare = append(spare, &groupPositions{})
			}
			g := spare[len(spare)-1]
			spare = spare[:len(spare)-1]
			g.reset(img, t, &t.Partitions[i])
			g.entry, _ = s.leaders.Get(meta.PartitionKey{Topic: t.ID, Partition: g.partition.ID})
			if sleeps {
				g.asleep, _ = s.locator.SleepPointOf(t, g.partition, g.entry)
			}
			if batch = append(batch, g); len(batch) == surveyBatch {
				ask(batch, 0)
				batch = batch[:0]
			}
		}
	}
	ask(batch, 0)
	for began, pause := time.Now(), surveyPauses(); len(waiting) > 0 && pause.Wait(ctx) == nil; {
		again, waited := waiting, time.Since(began)
		waiting = nil
		for groups := range slices.Chunk(again, surveyBatch) {
			ask(groups, waited)
		}
	}
}

// unconfirmed calls f for each replica that must be asked, of either the sleeping or the awake groups.
func (s *survey) unconfirmed(groups []*groupPositions, asleep bool, f func(*groupPositions, *replicaPosition)) {
	for _, g := range groups {
		if (g.asleep != nil) != asleep {
			continue
		}
		for i := range g.replicas {
			if r := &g.replicas[i]; !g.reached(r) {
				f(g, r)
			}
		}
	}
}

// askSleeping confirms that the replicas of sleeping groups are still at their sleep points. It marks the groups that
// have woken.
func (s *survey) askSleeping(ctx context.Context, groups []*groupPositions) {
	requests := map[int32][]byte{}
	s.unconfirmed(groups, true, func(g *groupPositions, r *replicaPosition) {
		requests[r.Node] = binary.AppendUvarint(binary.AppendUvarint(requests[r.Node], r.ID), g.asleep.Term)
	})
	answers := s.call(ctx, wire.KindTerms, requests)
	view := s.locator.Brokers()
	var woken []*groupPositions
	s.unconfirmed(groups, true, func(g *groupPositions, r *replicaPosition) {
		rest := answers[r.Node]
		if r.heard = len(rest) > 0; !r.heard {
			return
		}
		answers[r.Node] = rest[1:]
		switch loaded := view.OfferOf(r.Node) == locate.OfferReady || (r.Node == s.self && s.sleep.Loaded()); {
		case rest[0] == sleep.TermLater:
			woken = append(woken, g)
		case !loaded: // the broker does not know yet whether it has the files
			r.heard = false
		case rest[0] == sleep.TermUnchanged && g.asleep.IsInSync(r.Replica):
			r.intact, r.voters = true, g.asleep.Voters
			r.end = meta.LogEnd{Term: g.asleep.Term, Index: g.asleep.Index}
		}
	})
	for _, g := range woken {
		g.woke()
	}
}

// askAwake asks the replicas of awake groups for the ends of their logs.
func (s *survey) askAwake(ctx context.Context, groups []*groupPositions) {
	requests := map[int32][]byte{}
	s.unconfirmed(groups, false, func(_ *groupPositions, r *replicaPosition) {
		requests[r.Node] = binary.AppendUvarint(requests[r.Node], r.ID)
	})
	reports := map[int32][]replica.Report{}
	for node, answer := range s.call(ctx, wire.KindRecovery, requests) {
		reports[node], _ = replica.DecodeReports(answer) // a malformed response has no reports
	}
	s.unconfirmed(groups, false, func(_ *groupPositions, r *replicaPosition) {
		*r = replicaPosition{Replica: r.Replica}
		if rest := reports[r.Node]; len(rest) > 0 {
			reports[r.Node] = rest[1:]
			r.heard, r.intact, r.unclean = true, rest[0].Clean(), rest[0].State == replica.ReportUnclean
			r.end, r.voters = rest[0].End(), rest[0].Voters
		}
	})
}

// call sends each broker its request, and returns the responses that arrive.
func (s *survey) call(ctx context.Context, kind wire.Kind, requests map[int32][]byte) map[int32][]byte {
	nodes := slices.Collect(maps.Keys(requests))
	return askBrokers(ctx, s, nodes, func(ctx context.Context, node int32) ([]byte, error) {
		return s.peers.Call(ctx, node, kind, requests[node])
	})
}

// askBrokers calls brokers concurrently. The survey does not call a broker again after it has failed to answer. Unlike
// peers.View.AskEach, it also stops waiting for this broker, whose disk may hang.
func askBrokers[T any](
	ctx context.Context, s *survey, nodes []int32, call func(context.Context, int32) (T, error),
) map[int32]T {
	ctx, cancel := context.WithTimeout(ctx, surveyCallTimeout)
	defer cancel()
	nodes = slices.DeleteFunc(nodes, func(node int32) bool { return !s.answers[node] })
	arrivals := work.StartAll(nodes, func(node int32) (T, error) { return call(ctx, node) })
	results := map[int32]T{}
	for range nodes {
		select {
		case o := <-arrivals:
			if o.Err == nil {
				results[o.Node] = o.Result
			}
		case <-ctx.Done():
		}
	}
	for _, node := range nodes {
		_, s.answers[node] = results[node]
	}
	return results
}
