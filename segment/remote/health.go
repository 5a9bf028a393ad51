package remote

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// Op is one of the four calls of a Store.
type Op uint8

const (
	OpPut Op = iota
	OpGet
	OpList
	OpDelete
	// opMarker is the outcome of looking for the cluster's marker.
	opMarker
	opCount
)

// Ops lists the calls of a Store.
var Ops = []Op{OpPut, OpGet, OpList, OpDelete}

func (op Op) String() string { return [...]string{"put", "get", "list", "delete", "marker"}[op] }

// fullMemory is how long a smaller upload that succeeds does not disprove that the store is full.
const fullMemory = time.Minute

// Health is the state of a store as one broker sees it. The zero value means that the store works.
type Health struct {
	Cause Cause
	// Err is the most recent error, and Since the time of the first one after the last success.
	Err   error
	Since time.Time
}

// Counters are the totals of one kind of call since the broker started.
type Counters struct {
	Calls, Failures uint64
	// Bytes counts the content of successful calls.
	Bytes uint64
}

// health keeps the latest outcome of each kind of call, because a store that is full or read-only still serves reads.
type health struct {
	logger *slog.Logger

	mu       sync.Mutex // guards the fields below
	failures [opCount]failure
	counters [opCount]Counters
}

type failure struct {
	Health
	last time.Time
	size int64
}

func (h *health) record(op Op, size int64, err error) {
	h.mu.Lock()
	before := h.current()
	h.update(op, size, err)
	after := h.current()
	h.mu.Unlock()
	switch after.Cause {
	case before.Cause:
	case "":
		h.logger.Info("the object store works again")
	default:
		h.logger.Warn("the object store does not work", "cause", after.Cause, "err", after.Err)
	}
}

func (h *health) update(op Op, size int64, err error) {
	counters, f, now := &h.counters[op], &h.failures[op], time.Now()
	counters.Calls++
	if err == nil {
		counters.Bytes += uint64(size)
	}
	if cause := CauseOf(err); cause != "" {
		counters.Failures++
		if f.Cause == "" {
			f.Since = now
		}
		f.Cause, f.Err = cause, err
		f.last, f.size = now, size
	} else if f.Cause != Full || size >= f.size || now.Sub(f.last) >= fullMemory {
		*f = failure{}
	}
}

// current returns the most recent failure that no success has cleared, with the time of the oldest one.
func (h *health) current() Health {
	var newest failure
	var since time.Time
	for _, f := range h.failures {
		if f.Cause == "" {
			continue
		}
		if !f.last.Before(newest.last) {
			newest = f
		}
		if since.IsZero() || f.Since.Before(since) {
			since = f.Since
		}
	}
	newest.Since = since
	return newest.Health
}

// Health returns the state of the store according to this client's calls. It does not access the store.
func (c *Client) Health() Health {
	c.health.mu.Lock()
	defer c.health.mu.Unlock()
	return c.health.current()
}

// Counters returns the totals of one kind of call.
func (c *Client) Counters(op Op) Counters {
	c.health.mu.Lock()
	defer c.health.mu.Unlock()
	return c.health.counters[op]
}

// Probe makes one call of each kind, so that Health notices when a failure has ended. A broker always uses the same
// name, so probes do not accumulate in a store that refuses deletions.
func (c *Client) Probe(ctx context.Context, broker int32) error {
	if err := c.CheckMarker(ctx); err != nil {
		return err
	}
	name := CheckName(c.ClusterID(), broker, 0)
	return errors.Join(
		c.Put(ctx, name, Bytes(markerContent)),
		c.Get(ctx, MarkerName(c.ClusterID()), 0, make([]byte, 1)),
		c.Delete(ctx, name),
	)
}
