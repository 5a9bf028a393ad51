package producer

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file handles a partition that stores nothing. Its producer keeps all messages until it returns, but while memory
// is short, it keeps them in files. Any number of such partitions therefore leaves the pool Publishes to the others.

// stallCheck is how long a batch must be in flight before its producer is examined, and the interval afterwards.
const stallCheck = 500 * time.Millisecond

// errUnreadable refuses the messages of a batch whose file is damaged, because they would block all later ones.
var errUnreadable = refusal.Errorf(refusal.Unavailable, "the broker cannot read the file of a waiting message")

// stallWatch watches one send. Meanwhile no batch leaves producer.full, and the data of closed batches does not change.
type stallWatch struct {
	p   *producer
	out *batch

	mu    sync.Mutex  // guards timer, and the place of the records of out; taken before producer.mu
	timer *time.Timer // nil once the send has ended
}

func (p *producer) watchStall(out *batch) *stallWatch {
	w := &stallWatch{p: p, out: out}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(stallCheck, w.check)
	return w
}

func (w *stallWatch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
}

// appendTo appends the records of the batch in flight to a request, as batch.appendTo does.
func (w *stallWatch) appendTo(dst []byte) ([]byte, error) {
	w.mu.Lock()
	file := w.out.file
	if file == nil {
		defer w.mu.Unlock()
		return w.out.appendTo(dst), nil
	}
	w.mu.Unlock()

	start := len(dst)
	dst = slices.Grow(dst, file.Size())[:start+file.Size()]
	if err := file.Read(dst[start:], 0); err != nil {
		return nil, errors.Join(errUnreadable, err)
	}
	return dst, nil
}

// check moves the producer's batches to files if the pool is crowded.
func (w *stallWatch) check() {
	for i := 0; w.p.s.Memory.Publishes.Crowded() && w.spill(i); i++ {
		continue
	}

	w.locked(func() { w.timer.Reset(stallCheck) })
}

// locked calls f with both locks, unless the send has ended.
func (w *stallWatch) locked(f func()) (called bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return false
	}

	w.p.mu.Lock()
	defer w.p.mu.Unlock()
	f()
	return true
}

// batchLocked returns the batch with this place in the order of sending, or nil. It closes the open batch if necessary.
func (w *stallWatch) batchLocked(i int) *batch {
	p := w.p
	if i == len(p.full)+1 && p.next.size() > memory.Small {
		p.full = append(p.full, p.next)
		p.next = batch{}
	}

	switch {
	case i == 0:
		return w.out
	case i <= len(p.full):
		return &p.full[i-1]
	}
	return nil
}

// spill moves one batch to a file, unless it is small. It reports whether to continue with the next.
func (w *stallWatch) spill(i int) (more bool) {
	var data []byte
	w.locked(func() {
		o := w.batchLocked(i)
		more = o != nil
		if !more {
			return
		}

		o.setSharedAside()
		if len(o.data) > memory.Small && o.counted > 0 {
			data = o.data
			o.lent = true
		}
	})
	if data == nil {
		return more
	}

	// No lock is held here, so a disk that hangs delays no message. After an error, the batch stays in memory.
	file, err := w.p.s.Memory.Spill.Write(data)
	if err != nil {
		w.p.s.Log.Debug("Messages that wait for a queue cannot be moved to a file", "err", err)
		return false
	}

	more = w.locked(func() {
		o := w.batchLocked(i)
		o.file = file
		o.data = nil
		o.pooled = nil
		w.p.s.Memory.Publishes.SetAside(int64(file.Size()))
	})
	if !more {
		file.Remove()
	}
	return more
}

// setSharedAside handles the records that a batch shares with other queues. A file for each of those queues would
// multiply them, so they stay in memory, in a second allowance of the pool's size.
func (o *batch) setSharedAside() {
	for _, r := range o.runs {
		if all, ok := r.c.(*fanoutConfirmer); ok {
			all.memory.setAside()
		}
	}
}

// sharedMemory counts a record that the batches of many queues share.
type sharedMemory struct {
	s     *Producers
	bytes int64 // 0 if the record is not shared
	aside atomic.Bool
}

// setAside must not overlap with release.
func (m *sharedMemory) setAside() {
	pool, total := &m.s.Memory.Publishes, &m.s.sharedAside
	if total.Load() < pool.Limit() && !m.aside.Swap(true) {
		total.Add(m.bytes)
		pool.SetAside(m.bytes)
	}
}

func (m *sharedMemory) release() {
	if m.bytes == 0 {
		return
	}

	pool := &m.s.Memory.Publishes
	if m.aside.Load() {
		pool.TakeBack(m.bytes)
		m.s.sharedAside.Add(-m.bytes)
	}
	pool.Release(m.bytes)
}

// load makes data hold the records of a batch that no stallWatch watches.
func (o *batch) load(pool *memory.Pool) error {
	o.unshare()
	if o.file == nil {
		if o.lent { // The caller may change the data.
			o.data = slices.Clone(o.data)
		}
		return nil
	}

	data := make([]byte, o.file.Size())
	if err := o.file.Read(data, 0); err != nil {
		return errors.Join(errUnreadable, err)
	}
	o.data = data
	o.dropFile(pool)
	return nil
}

// dropFile removes the file of a batch, whose bytes count as memory again.
func (o *batch) dropFile(pool *memory.Pool) {
	if o.file != nil {
		pool.TakeBack(int64(o.file.Size()))
		o.file.Remove()
		o.file = nil
	}
}

// holdups lists the queues for which messages wait, with the likely reason.
func (s *Producers) holdups() (list []holdup.Entry) {
	waiting := map[*producer]time.Time{}
	s.mu.RLock()
	for _, p := range s.producers {
		p.mu.Lock()
		if p.sending > 0 && time.Since(p.since) >= holdup.Notable {
			waiting[p] = p.since
		}
		p.mu.Unlock()
	}
	s.mu.RUnlock()

	for p, since := range waiting {
		t := s.Node.Image().TopicByID(p.key.Topic)
		if t == nil {
			continue
		}
		settings, _ := config.ResolveTopic(t.Configs, s.Node.Config()) // the result is usable even after an error
		factor := len(t.Partitions[p.key.Partition].Replicas)
		list = append(list, holdup.Entry{
			Holdup: t.Holdup(p.obstacle(min(settings.MinInsyncReplicas, factor))), Since: since,
		})
	}
	return list
}

// obstacle returns why the producer's batch is not stored.
func (p *producer) obstacle(minInSync int) holdup.Reason {
	node := p.s.Node
	switch leader, led := node.Leader(p.key.Topic, p.key.Partition); {
	case !led || !node.Alive(leader.Node):
		return holdup.NoLeader
	case p.s.diskFull.has(p):
		return holdup.DiskFull
	case p.temporary:
		return holdup.NotStored
	}

	// A follower that is down still counts as in sync for a while.
	inSync := slices.DeleteFunc(slices.Clone(node.InSync(p.key.Topic, p.key.Partition)), func(id int32) bool {
		return !node.Alive(id)
	})
	if len(inSync) < minInSync {
		return holdup.NotInSync
	}
	return holdup.NotStored
}
