package partition

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/work"
)

// Watcher tells a reader of many partitions which of them to read again. A partition marks its watches whenever it
// closes the channel of Changed, when its log start may have moved, and when it begins to close.
//
// A stalled disk causes no event (see Deposed). A reader may therefore skip an unmarked partition only if Watch.Steady
// was true after the last read, and Expired has not been true since.
//
// A Watcher and its watches belong to one goroutine, which must stop every watch.
type Watcher struct {
	signal chan struct{}

	mu     sync.Mutex // guards marked
	marked []*Watch

	spare    []*Watch      // the previous list, for reuse
	renewed  time.Time     // when Expired was last true
	lifetime time.Duration // the shortest time for which a result of Steady holds; 0 before the first result
	diskHung *atomic.Bool  // Options.DiskHung, which a broker's partitions share
}

// NewWatcher returns a watcher without watches.
func NewWatcher() *Watcher { return &Watcher{signal: make(chan struct{}, 1), renewed: time.Now()} }

// Signal returns a channel that receives a value when a watch is marked.
func (w *Watcher) Signal() <-chan struct{} { return w.signal }

// Take removes the marks, and calls visit with the tag of each marked watch that has not been stopped.
func (w *Watcher) Take(visit func(tag any)) {
	w.mu.Lock()
	taken := w.marked
	w.marked = w.spare[:0]
	select {
	case <-w.signal:
	default:
	}
	w.mu.Unlock()
	for _, watch := range taken {
		watch.marked.Store(false)
		if watch.on != nil {
			watch.awaitOffsets()
			visit(watch.tag)
		}
	}
	clear(taken)
	w.spare = taken
}

// Expired reports whether the earlier results of Watch.Steady no longer hold, so that all partitions must be read.
func (w *Watcher) Expired() bool {
	hung := w.diskHung != nil && w.diskHung.Load()
	if !hung && (w.lifetime == 0 || time.Since(w.renewed) < w.lifetime) {
		return false
	}
	w.renewed = time.Now()
	return true
}

// Watch is the registration of a Watcher with one partition.
type Watch struct {
	watcher *Watcher
	tag     any
	on      *Partition  // nil after Stop
	marked  atomic.Bool // the watch is in Watcher.marked
}

// Watch registers the watcher with a partition. Call it before Read, so that no change is missed.
func (w *Watcher) Watch(p *Partition, tag any) *Watch {
	watch := &Watch{watcher: w, tag: tag, on: p}
	p.watches.mu.Lock()
	p.watches.all = append(p.watches.all, watch)
	p.watches.mu.Unlock()
	watch.awaitOffsets()
	return watch
}

// awaitOffsets waits for a running raiseHighWatermark, which marks the watches before it stores the offsets. With that
// order, a reader never relies on a lower high watermark than another request has already reported.
func (w *Watch) awaitOffsets() {
	w.on.mu.Lock()
	defer w.on.mu.Unlock()
}

// Partition returns the watched partition, or nil after Stop.
func (w *Watch) Partition() *Partition { return w.on }

// Stop ends the registration. It may be called more than once.
func (w *Watch) Stop() {
	if w.on == nil {
		return
	}
	list := &w.on.watches
	w.on = nil
	list.mu.Lock()
	defer list.mu.Unlock()
	i := slices.Index(list.all, w)
	list.all = slices.Delete(list.all, i, i+1)
}

// Steady reports whether the partition cannot become deposed before the watcher expires. A disk operation that has used
// less than half of its time limit, or has not begun, needs at least the other half to stall.
func (w *Watch) Steady() bool {
	p, watcher := w.on, w.watcher
	if !p.engine.durable() {
		return true
	}
	half := p.o.Timing.Heartbeat / 2 // the limit for creating the files is longer
	if watcher.lifetime == 0 || half < watcher.lifetime {
		watcher.lifetime = half
	}
	watcher.diskHung = p.o.DiskHung
	return !p.store.storing.Longer(half) && !p.sleep.creating.Longer(half) && p.store.stalledEntry.Load() == nil
}

func (w *Watch) mark() {
	if w.marked.Swap(true) {
		return
	}
	watcher := w.watcher
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	watcher.marked = append(watcher.marked, w)
	work.Signal(watcher.signal)
}

// watchList holds the watches of one partition. Its methods may be called under any of the partition's locks.
type watchList struct {
	mu  sync.Mutex // guards all
	all []*Watch
}

// mark marks every watch. Call it after the change has become visible to Read.
func (l *watchList) mark() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.all {
		w.mark()
	}
}

// Watches returns the number of registered watches.
func (p *Partition) Watches() int {
	p.watches.mu.Lock()
	defer p.watches.mu.Unlock()
	return len(p.watches.all)
}
