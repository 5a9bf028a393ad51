package operations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// StuckGroup is a consumer group that has lag but does not advance its offsets.
type StuckGroup struct {
	api.StuckGroup
	// Member is the member to which the first partition is assigned, or nil if there is none or it is unknown.
	Member *GroupMember `json:"member,omitempty"`
	// Problem says why the members of a streams group cannot work, if they cannot.
	Problem string `json:"problem,omitempty"`
}

// maxStuckNamed limits how many stuck groups, and how many stuck queues, a diagnosis names.
const maxStuckNamed = 5

// Pulses returns the load of the given brokers. The query string is passed to /v1/pulse. Brokers that do not respond in
// time are omitted.
func Pulses(ctx context.Context, adm Client, brokers []int32, query string) []*api.Pulse {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	all := make([]*api.Pulse, len(brokers))
	var wg sync.WaitGroup
	for i, id := range brokers {
		wg.Go(func() { all[i], _ = adm.API().At(id).Pulse(ctx, query) })
	}
	wg.Wait()
	return slices.DeleteFunc(all, func(p *api.Pulse) bool { return p == nil })
}

// addStuck adds the stuck consumers that the brokers reported. For a stable group it omits partitions that are not
// assigned to any member, because those offsets are left over from a topic that the group no longer reads.
func (r *Status) addStuck(ctx context.Context, adm Client) {
	var all []api.StuckGroup
	var names []string
	for _, p := range r.Pulses {
		r.StuckQueues = append(r.StuckQueues, p.StuckQueues...)
		for _, g := range p.Stuck {
			all, names = append(all, g), append(names, g.Group)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	states, _ := DescribeGroups(ctx, adm, names...) // a group that cannot be described keeps all its partitions
	for _, g := range all {
		stuck := StuckGroup{StuckGroup: g}
		if i := slices.IndexFunc(states, func(s *GroupState) bool { return s.Group == g.Group }); i >= 0 {
			stuck.keepAssigned(states[i])
		}
		if len(stuck.Partitions) > 0 {
			r.Stuck = append(r.Stuck, stuck)
		}
	}
	slices.SortStableFunc(r.Stuck, func(a, b StuckGroup) int { return cmp.Compare(b.Partitions[0].Lag, a.Partitions[0].Lag) })
}

// keepAssigned removes the partitions that are not assigned to any member of a stable group.
func (g *StuckGroup) keepAssigned(s *GroupState) {
	g.Members = len(s.Members)
	g.Problem = s.Problem
	if s.State != stateStable {
		return
	}
	owner := func(p api.StuckPartition) int {
		return slices.IndexFunc(s.Members, func(m GroupMember) bool {
			return slices.Contains(m.Partitions[p.Topic], p.Partition) || slices.Contains(m.Topics, p.Topic)
		})
	}
	g.Partitions = slices.DeleteFunc(g.Partitions, func(p api.StuckPartition) bool { return owner(p) < 0 })
	if len(g.Partitions) > 0 && s.Type != TypeRocketMQ {
		g.Member = &s.Members[owner(g.Partitions[0])]
	}
}

// stuck reports consumers that make no progress. These are warnings: it is still safe to restart brokers.
func (d *diagnosis) stuck() {
	warn := func(says string, next ...string) {
		d.found = append(d.found, Finding{Says: says, Next: next, Warning: true})
	}
	for _, g := range d.r.Stuck[:min(len(d.r.Stuck), maxStuckNamed)] {
		p := g.Partitions[0]
		where := fmt.Sprintf("its offset in %s:%d has been %d for %s, with a lag of %d.",
			p.Topic, p.Partition, p.Committed, seconds(p.Seconds), p.Lag)
		describe := humanize.Command(d.command, "group describe", []string{g.Group})
		if g.Members == 0 {
			warn(fmt.Sprintf("Group %s has lost its members: %s", humanize.Name(g.Group), where), "start its consumers", "see how far it is behind: "+describe)
			continue
		}
		says := fmt.Sprintf("Group %s is stuck: %s", humanize.Name(g.Group), where)
		if g.Problem != "" {
			warn(fmt.Sprintf("%s Its members are told: %q", says, g.Problem), "see its topology: "+describe)
			continue
		}
		if m := g.Member; m != nil {
			says += fmt.Sprintf(" The client %s at %s has this partition.", humanize.Name(m.Client), strings.TrimPrefix(m.Host, "/"))
		}
		record := humanize.Command(d.command, "consume", []string{p.Topic},
			"--partition", strconv.Itoa(int(p.Partition)), "--offset", strconv.FormatInt(p.Committed, 10), "--count", "1")
		warn(says, "find the member that makes no progress, and restart it: "+describe, "see the record at that offset: "+record)
	}
	for _, q := range d.r.StuckQueues[:min(len(d.r.StuckQueues), maxStuckNamed)] {
		var flags []string
		if q.VHost != "/" {
			flags = []string{"--vhost", q.VHost}
		}
		warn(fmt.Sprintf("Queue %s is stuck: its consumers hold %s and have acknowledged none for %s.", humanize.Name(q.Queue), humanize.Plural(int(q.Held), "message"), seconds(q.Seconds)),
			"see which consumer holds them, and restart it: "+humanize.Command(d.command, "queue describe", []string{q.Queue}, flags...))
	}
	if more := max(0, len(d.r.Stuck)-maxStuckNamed) + max(0, len(d.r.StuckQueues)-maxStuckNamed); more > 0 {
		warn(fmt.Sprintf("More groups or queues are stuck: at least %d.", more), d.command("group lag"), d.command("queue list"))
	}
}

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }
