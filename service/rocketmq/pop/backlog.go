package pop

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Backlog counts what a group has not settled in one partition.
type Backlog struct {
	Group     string            `json:"group"`
	Partition meta.PartitionKey `json:"partition"`
	// Lag includes the invisible messages, and the new ones that a filter will skip.
	Lag       int64 `json:"lag"`
	Invisible int64 `json:"invisible"`
}

// backlogTime is how long a description of groups waits for a broker.
const backlogTime = 500 * time.Millisecond

var methodBacklogs = method[struct{}, []Backlog]("backlogs")

// serveBacklogs returns the backlogs in the partitions that this broker leads.
func (s *Service) serveBacklogs(context.Context, struct{}) (list []Backlog, _ error) {
	now := s.now()
	s.eachProgress(func(p *progress) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.schedule == nil {
			return
		}

		// Messages that retention has deleted are settled only at their next turn.
		start := p.l.Log().LogStart()
		b := Backlog{Group: p.group, Partition: p.l.key}
		b.Lag = max(p.l.Log().LastStableOffset()-max(p.schedule.next, start), 0)
		for offset, st := range p.schedule.open {
			if offset >= start {
				b.Lag++
			}
			if offset >= start && st.due > now {
				b.Invisible++
			}
		}
		list = append(list, b)
	})
	return list, nil
}

// Backlogs returns the backlogs of all groups, in the partitions whose leaders answer in time.
func (s *Service) Backlogs(ctx context.Context) (list []Backlog) {
	if !s.running() || Enabled(s.o.Node.Image()) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backlogTime)
	defer cancel()
	for _, o := range methodBacklogs.CallAll(ctx, s.o.Node, s.o.Node.LiveBrokers(), struct{}{}) {
		list = append(list, o.Result...)
	}
	return list
}
