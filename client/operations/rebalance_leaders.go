package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// leaderWait is how long a rebalance waits for a broker that is down or a partition that has no leader. After that
// time, the rebalance finishes without them.
const leaderWait = 10 * time.Second

// maxPlans limits how many plans one rebalance makes while the cluster keeps changing.
const maxPlans = 10

// whyNotLeader returns why a rebalance gives a broker no leaderships, or "" if it does.
func (o *PlanOptions) whyNotLeader(v *View, id int32) string {
	switch n := v.node(id); {
	case n == nil || !n.Up: // Apache Kafka 3 does not list brokers that are down.
		return "is down"
	case n.Leaving:
		return "is being decommissioned"
	case n.Drained:
		return "is drained"
	case slices.Contains(o.Exclude, id):
		return "is excluded"
	case n.DiskFull:
		return "has a full disk"
	}
	return ""
}

// outcome returns the last line of a rebalance that has no election left to request.
func (o *PlanOptions) outcome(v *View) string {
	leaderless, selected := 0, o.selection()
	ledByOthers := map[int32]int{} // by preferred broker
	for i := range v.Partitions {
		switch p := &v.Partitions[i]; {
		case p.Leader == p.Replicas[0] || !selected(p.Topic):
		case p.Leader < 0:
			leaderless++
		default:
			ledByOthers[p.Replicas[0]]++
		}
	}

	var exceptions []string
	if leaderless > 0 {
		exceptions = append(exceptions, humanize.Plural(leaderless, "partition")+" without a leader")
	}
	for _, id := range sortedKeys(ledByOthers) {
		exceptions = append(exceptions, fmt.Sprintf("broker %d %s, so others lead %s for it",
			id, o.whyNotLeader(v, id), humanize.Plural(ledByOthers[id], "partition")))
	}
	if len(exceptions) == 0 {
		return "done: every preferred replica leads"
	}
	return "done, but " + strings.Join(exceptions, "; ")
}

// unpreferred finds the partitions whose preferred replica is available but is not the leader. It returns up to
// maxOrders of those that have another leader, and the number of those that have no leader.
func (o *PlanOptions) unpreferred(v *View) (set kadm.TopicsSet, leaderless int) {
	up := map[int32]bool{}
	for _, n := range v.Nodes {
		up[n.ID] = o.whyNotLeader(v, n.ID) == ""
	}
	n, selected := 0, o.selection()
	for i := range v.Partitions {
		p := &v.Partitions[i]
		first := p.Replicas[0]
		switch {
		case p.Leader == first || !up[first] || !selected(p.Topic):
		case p.Leader < 0:
			leaderless++
		default:
			n++
			if n <= maxOrders {
				set.Add(p.Topic, p.Partition)
			}
		}
	}
	return set, leaderless
}

// replan reports whether the rebalance has more to do before it elects the preferred leaders. It first waits up to
// leaderWait for brokers that are down and for leaderless partitions, because a plan leaves these out. Then it makes a
// new plan, because brokers may have returned and partitions or their sizes may have changed.
func (r *Rebalancer) replan(v *View) (again bool, err error) {
	if r.outdated {
		return false, nil
	}
	_, leaderless := r.Options.unpreferred(v)
	if leaderless+len(v.down()) > 0 && time.Since(r.progress) < leaderWait {
		return true, nil
	}
	p := r.Options.planExisting(v)
	if len(p.Moves) == 0 {
		return false, nil
	}
	if copies, _ := splitMoves(p.Moves); r.Confirmed && len(copies) > 0 {
		fmt.Fprintf(r.Out, "the confirmed moves are done; the cluster has changed, and a new rebalance would move %s\n",
			humanize.Plural(len(copies), "partition"))
		r.outdated = true
		return false, nil
	}
	if r.plans == maxPlans {
		return false, fmt.Errorf("the cluster is unbalanced after %d plans, because it keeps changing; "+
			"run it again later", maxPlans)
	}
	fmt.Fprintln(r.Out, "planned again: the cluster has changed since the last plan")
	r.Follow(p)
	return true, nil
}

// elect transfers leadership to the preferred replicas that are in sync. It is done when a new plan has no moves and no
// election is needed.
func (r *Rebalancer) elect(ctx context.Context) (done bool, err error) {
	v, err := viewForMoves(ctx, r.Adm, nil)
	if err != nil {
		return false, err
	}
	again, err := r.replan(v)
	if again || err != nil {
		return err != nil, err // give up after an error, because a retry would fail in the same way
	}
	for i := range v.Partitions {
		if p := &v.Partitions[i]; p.Moving && r.started[p.Name()] {
			if len(p.waits()) == 0 {
				return false, nil
			}
			return true, fmt.Errorf("the rebalance is incomplete, because %s %s", p.Name(), p.Step())
		}
	}
	set, _ := r.Options.unpreferred(v)
	if len(set) == 0 {
		fmt.Fprintln(r.Out, r.Options.outcome(v))
		return true, nil
	}
	results, err := r.Adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
	if err != nil {
		return false, err
	}
	r.refused = map[string]error{}
	for topic, parts := range results {
		for id, e := range parts {
			if e.Err == nil || errors.Is(e.Err, kerr.ElectionNotNeeded) {
				r.progress = time.Now()
				continue
			}
			name := fmt.Sprintf("%s:%d", topic, id)
			r.refused[name] = BrokerError(name, e.Err, e.ErrMessage)
		}
	}
	return false, nil
}

// AwaitLeaders elects the preferred replicas of partitions that have moved. It returns the number of partitions that
// still have another leader or none, after leaderWait without progress.
func AwaitLeaders(ctx context.Context, adm Client, moves []Move) (remaining int, _ error) {
	moved := map[string]bool{}
	for i := range moves {
		moved[moves[i].Name()] = true
	}
	remaining = len(moves)
	for progress := time.Now(); time.Since(progress) < leaderWait; {
		asked := time.Now()
		n, err := electOnce(ctx, adm, topicsOfMoves(moves), moved)
		if err == nil && n < remaining {
			remaining, progress = n, time.Now()
		}
		if remaining == 0 || Refused(err) {
			break
		}
		if retry.Sleep(ctx, PollPause(time.Since(progress), time.Since(asked))) != nil {
			return remaining, context.Cause(ctx)
		}
	}
	return remaining, nil
}

// electOnce requests the elections that the named partitions need, and returns how many lack their preferred leader.
func electOnce(ctx context.Context, adm Client, topics []string, names map[string]bool) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	v, err := viewAssignments(ctx, adm, topics)
	if err != nil {
		return 0, err
	}
	v.Partitions = slices.DeleteFunc(v.Partitions,
		func(s PartitionState) bool { return !names[s.Name()] || s.Leader == s.Replicas[0] })
	if set, _ := new(PlanOptions).unpreferred(v); len(set) > 0 {
		_, err = adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
	}
	return len(v.Partitions), err
}
