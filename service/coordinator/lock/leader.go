package lock

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// maxLeases limits the leases in one partition of the topic.
const maxLeases = 250_000

// leader decides the locks of one partition during one leader epoch. Its methods lock, unlock and expire need the lock
// of their group (see coordinator.Decide).
type leader struct {
	lead *coordinator.Lead[*state]
	now  func() time.Time
	// began counts as the last renewal of the leases that earlier leaders have granted. Their clients may have renewed
	// them until then (rule R7).
	began time.Time

	mu      sync.Mutex // guards renewed
	renewed map[leaseID]time.Time
}

func newLeader(lead *coordinator.Lead[*state], now func() time.Time) *leader {
	return &leader{lead: lead, now: now, began: now(), renewed: map[leaseID]time.Time{}}
}

func (l *leader) expired(id leaseID, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, ok := l.renewed[id]
	if !ok {
		at = l.began
	}
	return now.Sub(at) >= Duration
}

// lock grants the client each queue for which no other client has a live lease.
func (l *leader) lock(ctx context.Context, gateway int32, q *request) (a response, err error) {
	var ended []leaseID
	var records []coordinator.Record
	now, full, added := l.now(), false, 0
	l.lead.View(func(s *state) {
		for _, queue := range q.Queues {
			id := lockID{q.Group, queue}
			leases := s.locks[id]
			if slices.ContainsFunc(leases, func(x lease) bool {
				return x.client != q.Client && !l.expired(leaseID{id, x.gateway}, now)
			}) {
				continue
			}
			a.Granted = append(a.Granted, queue)
			logged := false
			for _, x := range leases {
				if x.client != q.Client {
					ended = append(ended, leaseID{id, x.gateway})
				} else if x.gateway == gateway && x.serial >= q.Serial {
					logged = true
				}
			}
			if !logged {
				records = append(records, id.granted(lease{gateway, q.Client, q.Serial}))
			}
			if len(leases) == 0 {
				added++
			}
		}
		full = added > 0 && s.leases+added > maxLeases
	})
	if full {
		return response{Limit: fmt.Sprintf("a partition of %s holds at most %d locks", Topic, maxLeases)}, nil
	}
	if noRoom := l.lead.CheckRoom(memory.Tight); noRoom != nil && added > 0 {
		return response{Limit: noRoom.Error()}, nil
	}

	// A new lease is logged before it is granted. A renewal needs only the confirmation that no other leader has begun
	// to count down the lease (rule R7).
	if len(ended)+len(records) > 0 {
		err = l.log(ended, records...)
	} else {
		err = l.lead.Verify(ctx)
	}
	if err != nil {
		return response{}, err
	}
	now = l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, queue := range a.Granted {
		l.renewed[leaseID{lockID{q.Group, queue}, gateway}] = now
	}
	return a, nil
}

// unlock ends the client's leases through this gateway, except those that a later request has granted.
func (l *leader) unlock(gateway int32, q *request) error {
	var ended []leaseID
	l.lead.View(func(s *state) {
		for _, queue := range q.Queues {
			id := lockID{q.Group, queue}
			for _, x := range s.locks[id] {
				if x.client == q.Client && x.gateway == gateway && x.serial < q.Serial {
					ended = append(ended, leaseID{id, x.gateway})
				}
			}
		}
	})
	return l.log(ended)
}

// log atomically ends leases and then stores new ones.
func (l *leader) log(ended []leaseID, granted ...coordinator.Record) error {
	records := make([]coordinator.Record, 0, len(ended)+len(granted))
	for _, id := range ended {
		records = append(records, id.ended())
	}
	if err := l.lead.Append(append(records, granted...)...); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ended {
		delete(l.renewed, id)
	}
	return nil
}

// expireUntilDeposed periodically deletes expired leases. They would otherwise accumulate, and every new leader would
// extend them.
func (l *leader) expireUntilDeposed() {
	for retry.Sleep(l.lead.Context(), Duration/4) == nil {
		l.expireAll()
	}
}

func (l *leader) expireAll() {
	byGroup, now := map[string][]leaseID{}, l.now()
	l.lead.View(func(s *state) {
		for id, leases := range s.locks {
			for _, x := range leases {
				if one := (leaseID{id, x.gateway}); l.expired(one, now) {
					byGroup[id.group] = append(byGroup[id.group], one)
				}
			}
		}
	})
	for group, list := range byGroup {
		for some := range slices.Chunk(list, MaxQueues) {
			// After an error, the next round or the next leader deletes the leases.
			_, _ = coordinator.Decide(l.lead.Context(), l.lead, group, func() (struct{}, error) {
				return struct{}{}, l.expire(some)
			})
		}
	}
}

// expire ends those of the given leases that have not been renewed in the meantime.
func (l *leader) expire(candidates []leaseID) error {
	now := l.now()
	return l.log(slices.DeleteFunc(candidates, func(id leaseID) bool { return !l.expired(id, now) }))
}
