package harness

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/retry"
)

// OffsetsWatch polls the committed offsets of groups without joining them, and records every offset that moves
// backwards or disappears.
type OffsetsWatch struct {
	cl     *kgo.Client
	groups []string
	cancel context.CancelFunc
	done   chan struct{}

	mu    sync.Mutex
	last  map[string]map[string]map[int32]int64 // group -> topic -> partition
	polls int
	bad   []error
}

// WatchOffsets starts polling ten times a second, until Stop is called.
func (c *Cluster) WatchOffsets(groups ...string) (*OffsetsWatch, error) {
	cl, err := c.Client()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &OffsetsWatch{cl: cl, groups: groups, cancel: cancel, done: make(chan struct{}), last: map[string]map[string]map[int32]int64{}}
	go func() {
		defer close(w.done)
		a := kadm.NewClient(cl)
		for ctx.Err() == nil {
			for _, g := range groups {
				poll, cancel := context.WithTimeout(ctx, 5*time.Second)
				rs, err := a.FetchOffsets(poll, g)
				cancel()
				if err == nil && rs.Error() == nil {
					w.see(g, rs.Offsets())
				}
			}
			_ = retry.Sleep(ctx, 100*time.Millisecond)
		}
	}()
	return w, nil
}

func (w *OffsetsWatch) see(group string, now kadm.Offsets) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.polls++
	if w.last[group] == nil {
		w.last[group] = map[string]map[int32]int64{}
	}
	for topic, parts := range w.last[group] {
		for p, was := range parts {
			o, ok := now.Lookup(topic, p)
			if (!ok || o.At < was) && len(w.bad) < 10 {
				w.bad = append(w.bad, fmt.Errorf("%s: the offset of group %s for %s/%d went from %d to %d (there: %v)",
					time.Now().UTC().Format("15:04:05.000"), group, topic, p, was, o.At, ok))
			}
		}
	}
	for topic, parts := range now {
		seen := map[int32]int64{}
		for p, o := range parts {
			seen[p] = o.At
		}
		w.last[group][topic] = seen
	}
}

const lastPollTimeout = 10 * time.Second // long enough to detect dead connections to killed brokers

// Stop polls once more and ends the watch. It returns the number of polls, the last offsets by group, topic and
// partition, and an error for offsets that moved backwards.
func (w *OffsetsWatch) Stop(ctx context.Context) (polls int, last map[string]map[string]map[int32]int64, err error) {
	w.cancel()
	<-w.done
	defer w.cl.Close()
	for _, g := range w.groups {
		var rs kadm.OffsetResponses
		poll, cancel := context.WithTimeout(ctx, lastPollTimeout)
		err := Until(poll, 100*time.Millisecond, "last poll of the offsets of group "+g, func() (err error) {
			// The markers of the last transaction may not be written yet.
			rs, err = kadm.NewClient(w.cl).FetchOffsets(kadm.RequireStable(poll), g)
			return errors.Join(err, rs.Error())
		})
		cancel()
		if err != nil {
			return w.polls, nil, err
		}
		w.see(g, rs.Offsets())
	}
	return w.polls, w.last, errors.Join(w.bad...)
}
