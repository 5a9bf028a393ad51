package pop

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// maxGroups limits the ledgers of a partition.
const maxGroups = 1000

// replica is the share.Guest of one partition.
type replica struct {
	ledgers
	s   *Service
	key meta.PartitionKey
}

// Guest returns the ledgers of a replica that is being opened. It is share.Options.Guest.
func (s *Service) Guest(key meta.PartitionKey) share.Guest { return &replica{s: s, key: key} }

// leader has the groups of a partition, during one period in which this broker leads it.
type leader struct {
	share.Journal
	s   *Service
	key meta.PartitionKey

	// logged has the IDs that exist once all submitted items are applied. Only the functions that build items use it.
	logged map[uint64]bool

	mu     sync.Mutex // guards groups, and the field users of each
	groups map[string]*progress
}

// Lead implements share.Guest.
func (r *replica) Lead(j share.Journal) share.GuestLeader {
	l := &leader{Journal: j, s: r.s, key: r.key, logged: map[uint64]bool{}, groups: map[string]*progress{}}
	for id, committed := range r.byID {
		l.logged[id] = true
		l.groups[committed.group] = &progress{l: l, group: committed.group, schedule: newSchedule(committed)}
	}

	r.s.leaders.Store(l, nil)
	context.AfterFunc(j.Context(), func() { r.s.leaders.Delete(l) })
	return l
}

// leader returns the state of a partition that this broker leads.
func (s *Service) leader(key meta.PartitionKey) (*leader, error) {
	l, err := s.o.Shares.GuestLeader(key)
	if err != nil {
		return nil, err
	}
	return l.(*leader), nil
}

// enter returns the progress of a group, which may have no ledger. The caller must call leave.
func (l *leader) enter(group string) (*progress, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.groups[group]
	if p == nil && len(l.groups) >= maxGroups {
		return nil, refusal.Errorf(refusal.Forbidden, "a queue can have at most %d groups of POP consumers", maxGroups)
	}
	if p == nil {
		p = &progress{l: l, group: group}
		l.groups[group] = p
	}
	p.users++
	return p, nil
}

// leave forgets a group without a ledger. Only a user changes the ledger, so the last one needs no lock to read it.
func (l *leader) leave(p *progress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.users--; p.users == 0 && p.schedule == nil {
		delete(l.groups, p.group)
	}
}

// with calls f with the progress of a group.
func (l *leader) with(group string, f func(*progress)) {
	if p, err := l.enter(group); err == nil {
		defer l.leave(p)
		f(p)
	}
}

// each calls f with the progress of every group.
func (l *leader) each(f func(*progress)) {
	l.mu.Lock()
	groups := slices.Collect(maps.Keys(l.groups))
	l.mu.Unlock()
	for _, group := range groups {
		l.with(group, f)
	}
}

// LogSnapshot implements share.GuestLeader.
func (l *leader) LogSnapshot() (size int) {
	if !l.s.running() || Enabled(l.s.o.Node.Image()) != nil {
		return 0
	}
	l.each(func(p *progress) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.schedule == nil {
			return
		}
		for _, item := range wholeItems(&p.schedule.ledger) {
			size += len(item)
			l.Submit(func() []byte { return item })
		}
	})
	l.Submit(func() []byte { return appendRoster(nil, slices.Sorted(maps.Keys(l.logged))) })
	return size
}
