// Package drops counts the messages that a broker has discarded although no consumer has processed them. Every path
// that discards a message reports here, and the status, the metrics, the HTTP API and the log read only from here.
package drops

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// maxEntries bounds the pairs of owner and reason that a Counter remembers. The totals have no limit.
	maxEntries = 4096
	// logPause is the time between two log lines for one entry, and maxLines bounds all lines in that time.
	logPause = time.Minute
	maxLines = 100
)

// Kind is the type of an Owner. The values appear in JSON and in the log, so they never change.
type Kind string

// The kinds.
const (
	Queue    Kind = "queue" // a queue or a declared stream
	Topic    Kind = "topic"
	Exchange Kind = "exchange"
)

// Owner names the object that has dropped messages.
type Owner struct {
	Kind  Kind
	VHost string // empty for a topic
	Name  string
}

// Entry is what one owner has dropped for one reason.
type Entry struct {
	Owner
	Reason   Reason
	Messages int64
	Last     time.Time
}

type key struct {
	Owner
	reason Reason
}

type count struct {
	messages, logged int64 // logged is the part of messages that the log has reported
	last, loggedAt   time.Time
}

// Counter has the drops of one broker since its start. Its methods are safe for concurrent use.
type Counter struct {
	log *slog.Logger

	mu      sync.Mutex // guards the fields below
	totals  [reasonsEnd]int64
	entries map[key]*count
	lines   int // the log lines since the time period
	period  time.Time
}

// New returns an empty Counter. The logger may be nil.
func New(log *slog.Logger) *Counter {
	return &Counter{log: cmp.Or(log, slog.New(slog.DiscardHandler)), entries: map[key]*count{}}
}

// Add counts dropped messages. It logs the first drop of an owner for a reason, and then at most one line per minute
// with the number since the previous line. The deletion of a queue is always logged.
func (c *Counter) Add(o Owner, r Reason, messages int64) {
	if messages <= 0 {
		return
	}
	unlogged := c.record(key{o, r}, messages)
	if unlogged == 0 {
		return
	}

	level := slog.LevelInfo
	if r.Concern() == Unwanted {
		level = slog.LevelWarn
	}
	c.log.Log(context.Background(), level, "Messages were dropped",
		"kind", o.Kind, "vhost", o.VHost, "name", o.Name, "reason", r.String(), "messages", unlogged)
}

// record updates the counts. It returns how many messages the caller must log now.
func (c *Counter) record(k key, messages int64) (unlogged int64) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()

	// Count the messages.
	e := c.entries[k]
	if e == nil {
		c.makeRoomLocked()
		e = &count{}
		c.entries[k] = e
	}
	c.totals[k.reason] += messages
	e.messages += messages
	e.last = now

	// Decide whether a log line is due.
	if now.Sub(c.period) >= logPause {
		c.period, c.lines = now, 0
	}
	if k.reason != QueueDeleted {
		if now.Sub(e.loggedAt) < logPause || c.lines >= maxLines {
			return 0
		}
		c.lines++
	}
	unlogged = e.messages - e.logged
	e.logged, e.loggedAt = e.messages, now
	return unlogged
}

// makeRoomLocked forgets half of a full table. Routine drops go first, because many short-lived queues must not hide a
// loss. Among equals, the oldest go first.
func (c *Counter) makeRoomLocked() {
	if len(c.entries) < maxEntries {
		return
	}
	keys := slices.SortedFunc(maps.Keys(c.entries), func(a, b key) int {
		return cmp.Or(cmp.Compare(a.reason.Concern(), b.reason.Concern()), c.entries[a].last.Compare(c.entries[b].last))
	})
	for _, k := range keys[:maxEntries/2] {
		delete(c.entries, k)
	}
}

// Total returns the number of messages that were dropped for any of the given reasons.
func (c *Counter) Total(reasons ...Reason) (messages int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range reasons {
		messages += c.totals[r]
	}
	return messages
}

// Of returns what one owner has dropped, in the order of Reasons.
func (c *Counter) Of(o Owner) (list []Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range Reasons() {
		if e := c.entries[key{o, r}]; e != nil {
			list = append(list, Entry{Owner: o, Reason: r, Messages: e.messages, Last: e.last})
		}
	}
	return list
}

// List returns all entries, the most recent first.
func (c *Counter) List() []Entry {
	c.mu.Lock()
	list := make([]Entry, 0, len(c.entries))
	for k, e := range c.entries {
		list = append(list, Entry{Owner: k.Owner, Reason: k.reason, Messages: e.messages, Last: e.last})
	}
	c.mu.Unlock()

	slices.SortFunc(list, func(a, b Entry) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Name, b.Name)) })
	return list
}
