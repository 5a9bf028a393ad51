package memory

import (
	"runtime"
	"sync"
	"sync/atomic"
	"weak"
)

// This file divides a pool among teams before their owners, so that more connections or queues gain a team nothing.

// teamFactor is how many times the free memory a team may hold. One team thus gets three quarters of a pool, which
// leaves its other owners a quarter while stuck ones hold their half.
const teamFactor = 3

// team sums up the owners of one team in one pool.
type team struct {
	held  atomic.Int64
	aside atomic.Int64 // the part of held that the pool does not count
}

// bytes returns what the team takes of its pool. t may be nil.
func (t *team) bytes() int64 {
	if t == nil {
		return 0
	}
	return t.held.Load() - t.aside.Load()
}

// teamTable has the teams of a pool. A team is forgotten with its last owner.
type teamTable struct {
	ofTopic atomic.Pointer[func(topic [16]byte) string]

	mu     sync.Mutex // guards byName
	byName map[string]weak.Pointer[team]
}

// SetTeams names the function that returns the team of a topic, or "" if it has none. The function must not block.
func (b *Budget) SetTeams(ofTopic func(topic [16]byte) string) {
	for _, p := range b.Pools() {
		p.teams.ofTopic.Store(&ofTopic)
	}
}

// NewOwnerIn is NewOwner for an account that also counts against the share of a team. The empty name means no team.
func (p *Pool) NewOwnerIn(name string) *Owner {
	o := p.NewOwner()
	if name != "" {
		o.team = p.teams.get(name)
	}
	return o
}

func (p *Pool) newOwnerOf(topic [16]byte) *Owner {
	if ofTopic := p.teams.ofTopic.Load(); ofTopic != nil {
		return p.NewOwnerIn((*ofTopic)(topic))
	}
	return p.NewOwner()
}

func (s *teamTable) get(name string) *team {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.byName[name].Value(); t != nil {
		return t
	}

	if s.byName == nil {
		s.byName = map[string]weak.Pointer[team]{}
	}
	t := new(team)
	s.byName[name] = weak.Make(t)
	runtime.AddCleanup(t, s.forget, name)
	return t
}

func (s *teamTable) forget(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName[name].Value() == nil { // A new team may have taken the name.
		delete(s.byName, name)
	}
}

// teamIsFull reports whether the owner's team has its share of a crowded pool.
func (p *Pool) teamIsFull(o *Owner, used, bytes int64) bool {
	held := o.team.bytes()
	if held <= 0 {
		return false
	}

	share := teamFactor * (p.limit.Load() - used)
	if bytes <= Small {
		share = max(share, p.smallShare(used))
	}
	return held >= share
}
