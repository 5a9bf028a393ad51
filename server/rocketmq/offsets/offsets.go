// Package offsets commits and fetches the offsets of RocketMQ's consumer groups. They are the offsets of the Kafka
// group of the same name, committed without membership.
//
// Every pull carries an offset, so a gateway keeps only the newest offset of each partition, and has at most one commit
// in flight for each group.
package offsets

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/refusals"
	"github.com/balsa-broker/balsa/internal/work"
)

const (
	// lingerTime is how long the offsets of pulls wait for newer ones, unless somebody waits for them.
	lingerTime = 250 * time.Millisecond
	// refreshTime is how long an unchanged offset is not committed again. Offsets expire after a week by default, also
	// while their consumers run (rule R9).
	refreshTime = time.Hour
	// commitTime limits the attempts of one commit. A later one could undo what another gateway has committed.
	commitTime = 30 * time.Second
	// maxCommitting limits the groups that have a commit in progress.
	maxCommitting = 10_000
)

var (
	errClosed  = errors.New("the broker is stopping")
	errTooMany = fmt.Errorf("more than %d groups are committing offsets through this broker", maxCommitting)
)

// Ask sends a Kafka request to the coordinator of a group, once.
type Ask func(ctx context.Context, group string, request kmsg.Request) (kmsg.Response, error)

// Store is a gateway's access to the committed offsets. Its methods may be called concurrently.
type Store struct {
	Ask Ask

	log     *slog.Logger
	refused refusals.List // limits the logging of failed commits
	ctx     context.Context
	cancel  context.CancelFunc
	tasks   sync.WaitGroup

	mu         sync.Mutex // guards the fields below, and those of each group
	groups     map[string]*group
	committing int
	closed     bool
}

// group is what a gateway remembers of one group.
type group struct {
	// newest has the last offset of each partition that was committed or is about to be.
	newest map[meta.PartitionKey]noted
	// next collects offsets while running is in flight. Either may be nil.
	next, running *Round
	active        bool          // Store.run is running for this group
	hurry         chan struct{} // ends the linger time; capacity 1
}

type noted struct {
	offset int64
	at     time.Time
}

// Round is one commit. A nil Round has nothing to commit.
type Round struct {
	offsets map[meta.PartitionKey]int64
	done    chan struct{}
	err     error // valid when done is closed
}

// Wait returns nil when the offsets are durable on a majority.
func (r *Round) Wait(ctx context.Context) error {
	if r == nil {
		return nil
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func failedRound(err error) *Round {
	r := &Round{done: make(chan struct{}), err: err}
	close(r.done)
	return r
}

// New returns a Store.
func New(ask Ask, log *slog.Logger) *Store {
	s := &Store{Ask: ask, log: log, groups: map[string]*group{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close finishes the pending commits, or abandons them when ctx ends.
func (s *Store) Close(ctx context.Context) {
	s.mu.Lock()
	s.closed = true
	for _, g := range s.groups {
		g.expedite()
	}
	s.mu.Unlock()
	defer context.AfterFunc(ctx, s.cancel)()
	s.tasks.Wait()
	s.cancel()
}

// urgency says how an offset is committed.
type urgency int

const (
	soon      urgency = iota // after lingerTime, unless it is unchanged
	ifChanged                // at once, unless it is unchanged
	always                   // at once
)

// Note commits an offset that a pull carries. It does not block.
func (s *Store) Note(group string, t *meta.Topic, partition int32, offset int64) {
	s.add(group, meta.PartitionKey{Topic: t.ID, Partition: partition}, offset, soon)
}

// Update starts to commit an offset, unless this gateway has recently committed the same. Consumers repeat their
// offsets every few seconds.
func (s *Store) Update(group string, t *meta.Topic, partition int32, offset int64) *Round {
	return s.add(group, meta.PartitionKey{Topic: t.ID, Partition: partition}, offset, ifChanged)
}

// Commit starts to commit an offset.
func (s *Store) Commit(group string, t *meta.Topic, partition int32, offset int64) *Round {
	return s.add(group, meta.PartitionKey{Topic: t.ID, Partition: partition}, offset, always)
}

func (s *Store) add(name string, key meta.PartitionKey, offset int64, u urgency) *Round {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[name]
	if g != nil && u != always {
		if last, ok := g.newest[key]; ok && last.offset == offset && now.Sub(last.at) < refreshTime {
			if u == soon {
				return nil
			}
			return g.expedite()
		}
	}
	switch {
	case s.closed:
		return failedRound(errClosed)
	case s.committing >= maxCommitting && (g == nil || !g.active):
		s.logFailure(name, errTooMany)
		return failedRound(errTooMany)
	case g == nil:
		g = &group{newest: map[meta.PartitionKey]noted{}, hurry: make(chan struct{}, 1)}
		s.groups[name] = g
	}
	if g.next == nil {
		g.next = &Round{offsets: map[meta.PartitionKey]int64{}, done: make(chan struct{})}
	}
	g.next.offsets[key], g.newest[key] = offset, noted{offset, now}
	if !g.active {
		g.active = true
		s.committing++
		s.tasks.Go(func() { s.run(name, g) })
	}
	if u == soon {
		return nil
	}
	return g.expedite()
}

// expedite ends the linger time of the next commit, and returns the group's last commit that is not finished.
func (g *group) expedite() *Round {
	if g.next == nil {
		return g.running
	}
	work.Signal(g.hurry)
	return g.next
}

// Sweep forgets the offsets of deleted topics, and those that would be committed again anyway. Call it periodically.
func (s *Store) Sweep(deleted func(meta.TopicID) bool) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.groups, func(_ string, g *group) bool {
		maps.DeleteFunc(g.newest, func(key meta.PartitionKey, n noted) bool {
			return now.Sub(n.at) > refreshTime || deleted(key.Topic)
		})
		return len(g.newest) == 0 && !g.active
	})
}

// Flush waits until the commits of a group that this gateway has accepted so far have succeeded or failed (rule R8). It
// returns an error only if ctx ends first.
func (s *Store) Flush(ctx context.Context, name string) error {
	var last *Round
	s.mu.Lock()
	if g := s.groups[name]; g != nil {
		last = g.expedite()
	}
	s.mu.Unlock()
	if last.Wait(ctx) != nil {
		return ctx.Err()
	}
	return nil
}

// run commits the offsets of a group until there are no new ones.
func (s *Store) run(name string, g *group) {
	linger := time.NewTimer(lingerTime)
	defer linger.Stop()
	for more := true; more; linger.Reset(lingerTime) {
		select {
		case <-linger.C:
		case <-g.hurry:
		}
		s.mu.Lock()
		round := g.next
		g.running, g.next = round, nil
		s.mu.Unlock()

		round.err = s.commit(name, round.offsets)
		more = s.finish(name, g, round)
	}
}

// finish ends a round, and reports whether the group has another.
func (s *Store) finish(name string, g *group, round *Round) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if round.err != nil {
		s.logFailure(name, round.err)
		for key := range round.offsets { // the client's next attempt must not count as unchanged
			delete(g.newest, key)
		}
	}
	close(round.done)
	g.running = nil
	if g.next != nil {
		return true
	}
	g.active = false
	s.committing--
	if len(g.newest) == 0 {
		delete(s.groups, name)
	}
	return false
}

// logFailure is the only trace of most failures, because clients rarely ask for a response to a commit.
func (s *Store) logFailure(group string, err error) {
	if s.refused.Add(group, err.Error()) {
		s.log.Warn("offsets of a RocketMQ group may not be committed", "group", group, "err", err)
	}
}

// Fetch returns a group's committed offset, after this gateway's earlier commits of the group. The coordinator verifies
// its leadership, so a missing offset is really missing (rule R3). Fetch follows the coordinator until ctx ends.
func (s *Store) Fetch(
	ctx context.Context, name string, t *meta.Topic, partition int32,
) (offset int64, found bool, err error) {
	if err := s.Flush(ctx, name); err != nil {
		return 0, false, err
	}
	// A consumer is taking over the partition, and others may have changed its offset since this gateway last did.
	s.mu.Lock()
	if g := s.groups[name]; g != nil {
		delete(g.newest, meta.PartitionKey{Topic: t.ID, Partition: partition})
	}
	s.mu.Unlock()
	offset, err = s.fetch(ctx, name, t, partition)
	return offset, err == nil && offset >= 0, err
}
