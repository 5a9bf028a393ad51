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

// OffsetsWatch looks at the committed offsets of groups, as a client that is no member of them, and notes what must not
// happen: one that goes back, or away.
type OffsetsWatch struct {
	cl     *kgo.Client
	groups []string
	cancel context.CancelFunc
	done   chan struct{}

	mu    sync.Mutex
	last  map[string]map[string]map[int32]int64 // group -> topic -> partition
	looks int
	bad   []error
}

// WatchOffsets begins to look, ten times a second. Stop ends it.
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
				look, cancel := context.WithTimeout(ctx, 5*time.Second)
				rs, err := a.FetchOffsets(look, g)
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
	w.looks++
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

const lastLook = 10 * time.Second // for the connections of brokers that were killed to be found dead

// Stop looks once more, ends the watch and returns how often it looked, the last offsets (group, topic, partition) and
// what went back.
func (w *OffsetsWatch) Stop(ctx context.Context) (looks int, last map[string]map[string]map[int32]int64, err error) {
	w.cancel()
	<-w.done
	defer w.cl.Close()
	for _, g := range w.groups {
		var rs kadm.OffsetResponses
		look, cancel := context.WithTimeout(ctx, lastLook)
		err := Until(look, 100*time.Millisecond, "last look at the offsets of group "+g, func() (err error) {
			rs, err = kadm.NewClient(w.cl).FetchOffsets(kadm.RequireStable(look), g) // the markers of the last transaction may be on their way
			return errors.Join(err, rs.Error())
		})
		cancel()
		if err != nil {
			return w.looks, nil, err
		}
		w.see(g, rs.Offsets())
	}
	return w.looks, w.last, errors.Join(w.bad...)
}
