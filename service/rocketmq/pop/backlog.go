package pop

import (
	"context"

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

var methodBacklogs = method[string, []Backlog]("backlogs")

// OwnBacklogs returns the backlogs of a group, or of all groups for "", in the partitions that this broker leads.
func (s *Service) OwnBacklogs(group string) (list []Backlog) {
	now := s.now()
	s.eachProgress(func(p *progress) {
		if group != "" && group != p.group {
			return
		}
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
	return list
}

func (s *Service) serveBacklogs(_ context.Context, group string) ([]Backlog, error) {
	return s.OwnBacklogs(group), nil
}

// Backlogs joins OwnBacklogs of the brokers that answer in time.
func (s *Service) Backlogs(ctx context.Context, group string) (list []Backlog) {
	if Enabled(s.o.Node.Image()) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	for _, o := range methodBacklogs.CallAll(ctx, s.o.Node, s.o.Node.LiveBrokers(), group) {
		list = append(list, o.Result...)
	}
	return list
}
