package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/plan"
)

const (
	rebalanceLines = 8
	// rebalanceStep limits one step of a rebalance. It equals the default of --timeout for `balsa cluster rebalance`.
	rebalanceStep = 30 * time.Second
)

// Rebalance is a run of `balsa cluster rebalance --wait` inside this broker.
type Rebalance struct {
	User    string    `json:"user"`
	Began   time.Time `json:"began"`
	Running bool      `json:"running"`
	Lines   []string  `json:"lines"` // the last lines of its output
	Error   string    `json:"error,omitempty"`
}

// moves holds the console's state about reassignments.
type moves struct {
	mu    sync.Mutex // guards all fields
	meter operations.ProgressMeter
	last  *Rebalance
	stop  context.CancelFunc
}

// rebalance returns a copy of the last run, or nil.
func (m *moves) rebalance() *Rebalance {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last == nil {
		return nil
	}
	r := *m.last
	r.Lines = slices.Clone(r.Lines)
	return &r
}

// Write records one line of the run's output.
func (m *moves) Write(line []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last.Lines = append(m.last.Lines[max(0, len(m.last.Lines)+1-rebalanceLines):], strings.TrimSpace(string(line)))
	return len(line), nil
}

var errRebalancing = errors.New("this broker is running a rebalance already")

// beginRebalance executes a plan in the background with the visitor's identity. The run ends when the broker stops.
func (v *visit) beginRebalance(r *operations.Rebalancer, p plan.Plan) error {
	m := &v.c.moves
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last != nil && m.last.Running {
		return errRebalancing
	}
	ctx, stop := context.WithCancel(v.c.o.Stopping)
	adm, err := v.client(ctx, v.id)
	if err != nil {
		stop()
		return err
	}
	m.last, m.stop = &Rebalance{User: strings.TrimPrefix(v.id.Principal, "User:"), Began: time.Now(), Running: true, Lines: []string{}}, stop
	r.Adm, r.Out, r.Warnings, r.Wait, r.Timeout = adm, m, m, true, rebalanceStep
	r.Follow(p)
	go func() {
		defer stop()
		defer adm.Close()
		err := r.Run(ctx)
		if err == nil || errors.Is(err, operations.ErrOffTarget) {
			err = errors.Join(err, r.Throttler.End(ctx, adm, m))
		}
		if note := r.Throttler.Remaining(); note != "" {
			fmt.Fprintln(m, note)
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.last.Running = false
		if err != nil && ctx.Err() == nil {
			m.last.Error = sentence(err.Error())
		}
	}()
	return nil
}

// stopRebalance prevents the run from starting further moves.
func (m *moves) stopRebalance() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stop()
}
