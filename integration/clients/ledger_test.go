package clients

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// ledger is told what the members of a group did with one topic, and looks at the group's committed offsets all the
// time.
type ledger struct {
	mu     sync.Mutex
	events []event
	done   map[[2]int64]bool // partition and offset of the records that members processed
	// seen are the changes of committed offsets, as a client that does not belong to the group saw them.
	seen []event
	back []event // those that went back
}

func (l *ledger) note(e event) {
	if e.Kind != "record" && e.Kind != "committed" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, e)
	if e.Kind == "record" {
		if l.done == nil {
			l.done = map[[2]int64]bool{}
		}
		l.done[[2]int64{int64(e.Partition), e.Offset}] = true
	}
}

// watch looks at the committed offsets until the test ends.
func (l *ledger) watch(t *testing.T, group, topic string) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers(t)...), kgo.AlwaysRetryEOF())
	testkit.Must(t, err)
	a := kadm.NewClient(cl)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	t.Cleanup(func() { cancel(); <-done; cl.Close() })
	go func() {
		defer close(done)
		last := map[int32]int64{}
		for ctx.Err() == nil {
			rs, err := a.FetchOffsets(ctx, group)
			if err == nil {
				err = rs.Error()
			}
			at := time.Now().UnixNano()
			if err == nil {
				l.mu.Lock()
				for p, o := range rs.Offsets()[topic] {
					e := event{Kind: "seen", Partition: p, Offset: o.At, At: at}
					if o.At < last[p] {
						l.back = append(l.back, e)
					}
					if o.At != last[p] {
						l.seen = append(l.seen, e)
					}
					last[p] = o.At
				}
				for p, was := range last {
					if _, ok := rs.Offsets()[topic][p]; !ok && was > 0 {
						l.back = append(l.back, event{Kind: "gone", Partition: p, Offset: -1, At: at})
						last[p] = 0
					}
				}
				l.mu.Unlock()
			}
			_ = retry.Sleep(ctx, 100*time.Millisecond)
		}
	}()
}

// processed counts the different records that members processed.
func (l *ledger) processed() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.done)
}

// check finds records that nobody processed and records that were processed again after they had been committed.
// zombies are members that may do so: the library gave them what it had fetched before they lost the partition.
func (l *ledger) check(ends map[int32]int64, zombies map[*member]bool) (again int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := append(append([]event(nil), l.events...), l.seen...)
	sort.SliceStable(all, func(i, j int) bool { return all[i].At < all[j].At })
	committed := map[int32]int64{}
	times := map[int32]map[int64]int{}
	var errs []error
	for _, e := range all {
		switch e.Kind {
		case "committed", "seen":
			committed[e.Partition] = max(committed[e.Partition], e.Offset)
		case "record":
			if times[e.Partition] == nil {
				times[e.Partition] = map[int64]int{}
			}
			times[e.Partition][e.Offset]++
			if times[e.Partition][e.Offset] > 1 {
				again++
				if e.Offset < committed[e.Partition] && !zombies[e.member] {
					errs = append(errs, fmt.Errorf("%s processed %d@%d again after %d had been committed", e.member.name, e.Offset, e.Partition, committed[e.Partition]))
				}
			}
		}
	}
	for p, end := range ends {
		for o := range end {
			if times[p][o] == 0 {
				errs = append(errs, fmt.Errorf("nobody processed %d@%d", o, p))
			}
		}
	}
	for _, e := range l.back {
		if l.byZombie(e, zombies) {
			continue
		}
		errs = append(errs, fmt.Errorf("the committed offset of partition %d went back to %d at %s", e.Partition, e.Offset, time.Unix(0, e.At).UTC().Format("15:04:05.000")))
	}
	if len(errs) > 10 {
		errs = append(errs[:10], fmt.Errorf("and %d more", len(errs)-10))
	}
	return again, errors.Join(errs...)
}

// byZombie says whether a committed offset went back because such a member committed it: what it had fetched in an earlier
// generation, under its new one.
func (l *ledger) byZombie(back event, zombies map[*member]bool) bool {
	for _, e := range l.events {
		if e.Kind == "committed" && zombies[e.member] && e.Partition == back.Partition && e.Offset == back.Offset &&
			time.Duration(back.At-e.At).Abs() < 2*time.Second {
			return true
		}
	}
	return false
}
