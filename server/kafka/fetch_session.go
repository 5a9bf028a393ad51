package kafka

import (
	"cmp"
	"container/list"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/protocol"
)

// Incremental fetch sessions (KIP-227)
//
// The broker remembers a client's partitions and the offsets that it last reported, so that requests and responses
// contain only the partitions that changed.
//
//	session id, epoch     meaning
//	any,  -1              a full fetch that ends the session, if there is one
//	any,   0              a full fetch that replaces the session with a new one
//	id,   the next one    an incremental fetch
//
// The cache limits the number of sessions and of partitions. When it is full, it evicts the least recently used session
// if that has been idle for evictAfter. Otherwise the client gets session id 0 and continues with full fetches.

const (
	evictAfter       = 2 * time.Minute // Kafka's min.incremental.fetch.session.eviction.ms
	maxSessionParts  = 500_000         // over all sessions
	maxSessionEpoch  = 1<<31 - 1
	finalEpoch       = -1
	initialEpoch     = 0
	firstIncremental = 1
)

// sessionPart is a session's state for one partition.
type sessionPart struct {
	fetchPart
	// The values last reported to the client.
	highWatermark, logStart int64

	turn uint64 // partitions are read in ascending order of turn
	due  bool   // it is in fetchSession.due
}

// fetchSession is one incremental fetch session. sessionCache.mu guards the fields last, lru and size. mu guards the
// other mutable fields and is held for the duration of a fetch.
type fetchSession struct {
	id   int32
	byID bool // partitions are named by topic id
	last time.Time
	lru  *list.Element

	mu    sync.Mutex
	vhost string // of the client that has created it, or empty
	epoch int32  // the epoch that the next request must have
	parts map[fetchKey]*sessionPart
	size  int    // len(parts) as counted by the cache
	turns uint64 // the highest sessionPart.turn
	// due has the partitions that a fetch must visit. All others are quiet, and the client has their offsets.
	due []*sessionPart
	// The connection's watch and its fetch number at the session's last fetch; see fetchWatch.begin.
	watch *fetchWatch
	fetch uint64
}

type sessionCache struct {
	slots int

	mu    sync.Mutex
	m     map[int32]*fetchSession
	lru   *list.List // of *fetchSession, least recently used first
	parts int
}

func newSessionCache(slots int) *sessionCache {
	return &sessionCache{slots: slots, m: map[int32]*fetchSession{}, lru: list.New()}
}

func (c *sessionCache) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.m)
}

func (c *sessionCache) removeLocked(s *fetchSession) {
	delete(c.m, s.id)
	c.lru.Remove(s.lru)
	c.parts -= s.size
	s.size = 0
}

func (c *sessionCache) remove(id int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.m[id]; s != nil {
		c.removeLocked(s)
	}
}

// create returns a new, locked session for the partitions, or nil if the cache is full.
func (c *sessionCache) create(parts []fetchPart, byID bool, now time.Time) *fetchSession {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slots <= 0 || len(parts) == 0 {
		return nil
	}
	for len(c.m) >= c.slots || c.parts+len(parts) > maxSessionParts {
		front := c.lru.Front()
		if front == nil {
			return nil
		}
		oldest := front.Value.(*fetchSession)
		if now.Sub(oldest.last) < evictAfter {
			return nil
		}
		c.removeLocked(oldest)
	}
	s := &fetchSession{
		byID: byID, last: now, epoch: firstIncremental, parts: make(map[fetchKey]*sessionPart, len(parts)),
	}
	for s.id == 0 || c.m[s.id] != nil {
		s.id = rand.Int32() //nolint:gosec // an id, not a secret
	}
	s.mu.Lock()
	for i := range parts {
		s.put(&parts[i])
	}
	s.size = len(s.parts)
	c.parts += s.size
	c.m[s.id] = s
	s.lru = c.lru.PushBack(s)
	return s
}

// put adds a partition or updates its fetch parameters.
func (s *fetchSession) put(p *fetchPart) {
	sp := s.parts[p.fetchKey]
	if sp == nil {
		sp = &sessionPart{highWatermark: -1, logStart: -1}
		s.parts[p.fetchKey] = sp
		s.moveToEnd(sp)
	}
	sp.fetchPart = *p
	s.setDue(sp)
}

// moveToEnd makes a partition the last to be read. A partition that returned data moves there, for fairness.
func (s *fetchSession) moveToEnd(p *sessionPart) {
	s.turns++
	p.turn = s.turns
}

// setDue makes fetches visit a partition. It ignores nil.
func (s *fetchSession) setDue(p *sessionPart) {
	if p != nil && !p.due {
		p.due = true
		s.due = append(s.due, p)
	}
}

func (s *fetchSession) setAllDue() {
	for _, p := range s.parts {
		s.setDue(p)
	}
}

// trimDue removes the partitions that are no longer due from the list.
func (s *fetchSession) trimDue() {
	s.due = slices.DeleteFunc(s.due, func(p *sessionPart) bool { return !p.due })
}

// appendDue appends an empty result for each due partition, in the order of reading.
func (s *fetchSession) appendDue(results []fetchResult) []fetchResult {
	slices.SortFunc(s.due, func(a, b *sessionPart) int { return cmp.Compare(a.turn, b.turn) })
	results = slices.Grow(results, len(s.due))
	for _, p := range s.due {
		results = append(results, fetchResult{part: &p.fetchPart, session: p})
	}
	return results
}

// reported records that the client receives these results, so the quiet partitions among them are no longer due.
func (s *fetchSession) reported(results []fetchResult) {
	for i := range results {
		r := &results[i]
		r.session.due = r.watched == nil || !r.watched.quiet
	}
	s.trimDue()
}

// use finds and locks the session of an incremental fetch, and applies the request's changes. If another connection is
// using the session, the client gets INVALID_FETCH_SESSION_EPOCH and starts a new one.
func (c *sessionCache) use(f *fetchRequest, byID bool, now time.Time) (*fetchSession, int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.m[f.sessionID]
	if s == nil {
		return nil, protocol.FetchSessionIDNotFound
	}
	if s.byID != byID {
		return nil, protocol.FetchSessionTopicIDError
	}
	if !s.mu.TryLock() {
		return nil, protocol.InvalidFetchSessionEpoch
	}
	if s.vhost != "" && s.vhost != f.space.VHost() {
		s.mu.Unlock()
		return nil, protocol.FetchSessionIDNotFound
	}
	if s.epoch != f.sessionEpoch {
		s.mu.Unlock()
		return nil, protocol.InvalidFetchSessionEpoch
	}
	if s.epoch == maxSessionEpoch {
		s.epoch = firstIncremental
	} else {
		s.epoch++
	}
	for i := range f.parts {
		s.put(&f.parts[i])
	}
	for _, k := range f.forgotten {
		if p := s.parts[k]; p != nil {
			p.due = false
			delete(s.parts, k)
		}
	}
	s.trimDue()
	c.parts += len(s.parts) - s.size
	s.size = len(s.parts)
	if len(s.parts) == 0 || c.parts > maxSessionParts {
		// The session is empty or too large. The response has session id 0, so the next fetch is a full one.
		c.removeLocked(s)
	}
	s.last = now
	if c.m[s.id] == s {
		c.lru.MoveToBack(s.lru)
	}
	return s, 0
}

// release unlocks a session after its fetch was answered.
func (c *sessionCache) release(s *fetchSession) { s.mu.Unlock() }

// alive reports whether the session is still in the cache.
func (c *sessionCache) alive(s *fetchSession) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.m[s.id] == s
}
