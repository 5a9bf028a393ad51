package search

import (
	"context"
	"sync"

	"github.com/balsa-broker/balsa/internal/memory"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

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

// forSearch returns Room.Reserve for one search, and the function to call when its results are merged.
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
