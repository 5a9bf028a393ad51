package rocketmq

import (
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// This file applies the broker's memory budget to requests. The size of a compressed or stored message is known only
// when it is in memory. If there is no room for it then, the request drops it, waits, and loads it again.

// reservationTime limits how long a read keeps memory reserved, so that a slow leader does not stop all consumers.
const reservationTime = 500 * time.Millisecond

var errDeliveriesFull = refuse(wire.SystemError, "the broker's memory is full of messages that clients have not read")

// startWithRoom starts a request with messages when the broker has room for them.
func (s *Server) startWithRoom(r *request) error {
	if !r.conn.admitMessages(len(r.Body)) {
		return errBacklog
	}
	r.reserved = len(r.Body)
	defer r.releaseReserved()
	return r.handler.start(s, r)
}

func (r *request) releaseReserved() {
	r.conn.s.o.Listener.Memory().Publishes.Release(int64(r.reserved))
	r.reserved = 0
}

// admitMessages reserves size bytes of the pool Publishes, and reports whether it did. The connection's other requests
// wait meanwhile, so it gives up after storeTime. Later calls then do not wait for as long.
func (c *conn) admitMessages(size int) bool {
	admitted := c.nc.TryAdmit(size, c.unstored.Load() == 0)
	if !admitted && time.Since(c.gaveUp) > storeTime {
		ctx, cancel := context.WithTimeout(c.ctx, storeTime)
		defer cancel()
		if admitted = c.nc.Admit(ctx, size) == nil; !admitted {
			c.gaveUp = time.Now()
		}
	}
	return admitted
}

// inflate decompresses the body of a send on the reader goroutine, and changes the reservation to the new size.
func (r *request) inflate(compressed []byte, sysFlag int32, limit int) ([]byte, error) {
	body, err := wire.Inflate(compressed, sysFlag, limit)
	if err != nil || len(body) <= memory.Small {
		return body, err
	}
	r.releaseReserved()
	size := cap(body)
	if r.conn.nc.TryAdmit(size, false) {
		r.reserved = size
		return body, nil
	}
	if !r.conn.admitMessages(size) {
		return nil, errBacklog
	}
	r.reserved = size
	return wire.Inflate(compressed, sysFlag, limit)
}

// readToCopy reads a message that the request will store again, and reserves room for it. The caller must call
// releaseReserved, also after an error.
func (r *request) readToCopy(read func() (wire.Message, error)) (wire.Message, error) {
	m, err := read()
	if err != nil {
		return m, err
	}
	size := len(m.Body) + len(m.Properties)
	if r.conn.nc.TryAdmit(size, true) {
		r.reserved = size
		return m, nil
	}
	if r.conn.s.o.Listener.Memory().Publishes.Acquire(r.ctx, int64(size)) != nil {
		return wire.Message{}, errBacklog
	}
	r.reserved = size
	return read()
}

// reserveRead waits for the memory of one read of a log.
func (s *Server) reserveRead(ctx context.Context) (release func(), err error) {
	pool := &s.o.Listener.Memory().Deliveries
	if pool.Acquire(ctx, memory.ReadEstimate) != nil {
		return nil, errDeliveriesFull
	}
	once := sync.OnceFunc(func() { pool.Release(memory.ReadEstimate) })
	timer := time.AfterFunc(reservationTime, once)
	return func() { timer.Stop(); once() }, nil
}

// queryMemory is the reservation of one query. A query needs it only once its results exceed freeResults. Its searches
// with further results then take turns.
type queryMemory struct {
	budget   *memory.Budget
	turn     sync.Mutex
	reserved bool // guarded by turn
}

const (
	freeResults = 128 << 10
	// largeResults covers the results of a window, of a partition and of the query, and the response.
	largeResults = 4 * wire.MaxBody
)

// forSearch returns search.Room.Reserve for one search, and the function to call when its results are merged.
func (m *queryMemory) forSearch() (reserve func(context.Context) error, done func()) {
	hasTurn := false
	reserve = func(ctx context.Context) error {
		if !hasTurn {
			m.turn.Lock()
			hasTurn = true
		}
		if !m.reserved {
			if err := m.budget.Responses.Acquire(ctx, largeResults); err != nil {
				return err
			}
			m.reserved = true
		}
		return m.budget.Deliveries.Await(ctx) // the response will be counted there
	}
	return reserve, func() {
		if hasTurn {
			m.turn.Unlock()
		}
	}
}

// release ends the reservation after all searches have ended.
func (m *queryMemory) release() {
	if m.reserved {
		m.budget.Responses.Release(largeResults)
	}
}
