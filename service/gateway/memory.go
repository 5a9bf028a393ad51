package gateway

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// This file bounds the memory for messages that are accepted but not yet stored. They have two owners in the pool
// Publishes: the session that has sent them, and the topic that they wait for. A message needs room in both shares.

// The bounds of a window.
const (
	minWindow = 16 << 10
	maxWindow = 16<<20 - 2*sizeUnit // just below the largest size that a tag can carry
	// creditWindow leaves room for several sessions of AMQP 1.0, each with several links.
	creditWindow = 256 << 20
)

// Window returns the limit of the session's unstored bytes. It is half of an owner's share, so that one publisher
// leaves room for the others of its queue.
func (s *Session) Window() int64 {
	if s.traits.window == 0 {
		return math.MaxInt64
	}

	// Credit slows down each link for itself, so that a link to a stalled queue does not use up the others' window.
	pool := &s.g.o.Memory.Publishes
	share := 4 * pool.Limit()
	if !s.traits.grantsCredit {
		share = pool.ShareOf(&s.unstored.Progress) / 2
	}
	return min(max(share, minWindow), s.traits.window)
}

// Room returns how many more bytes the destination of the writer's last message has room for. Unlike the writer's other
// methods, it may be called from any goroutine.
func (w *Writer) Room() int64 {
	pool := &w.s.g.o.Memory.Publishes
	room := max(pool.Free()/2, 0)
	if t := w.last.Load(); t != nil {
		room = pool.OwnerOf(t.ID).Room()
	}
	return room / 2 // the other half is for the destination's other publishers
}

// AwaitTurn waits until the destination of the writer's last message would admit one of this size, and reserves
// nothing. Like Room, it may be called from any goroutine.
func (w *Writer) AwaitTurn(ctx context.Context, size int64) error {
	t, budget := w.last.Load(), w.s.g.o.Memory
	owner := budget.Publishes.OwnerOf(idOf(t))
	if owner.Admits(size) {
		return nil
	}

	defer budget.Holdups.Begin(w.holdup(t))()
	if err := owner.Acquire(ctx, size); err != nil {
		return err
	}
	owner.Withdraw(size)
	return nil
}

// idOf returns the ID 0 for nil, whose share is that of all messages without a topic, such as direct replies.
func idOf(t *meta.Topic) meta.TopicID {
	if t == nil {
		return meta.TopicID{}
	}
	return t.ID
}

// Unstored returns about how much memory the session's messages need while they await their outcomes.
func (s *Session) Unstored() int64 { return s.unstored.Held() }

// StalledFor returns how long the session's messages have waited without any getting its outcome.
func (s *Session) StalledFor() time.Duration { return s.unstored.StalledFor() }

// AwaitStored waits until the confirmers have received the outcomes of all the session's messages.
func (s *Session) AwaitStored(ctx context.Context) error {
	return s.unstored.await(ctx, func() bool { return s.Unstored() == 0 && s.unstored.confirming.Load() == 0 })
}

func (s *Session) hasRoom() bool { return s.Unstored() <= minWindow || s.Unstored() <= s.Window() }

// AwaitWindow waits until the session has room for another message.
func (w *Writer) AwaitWindow(ctx context.Context) error {
	s := w.s
	if w.commits || s.hasRoom() {
		return nil
	}
	wait := func(ctx context.Context) error { return s.unstored.await(ctx, s.hasRoom) }
	return w.await(ctx, w.last.Load(), &s.unstored.Progress, wait, nil)
}

// reservation is room in a topic's share for a message that the queue engine does not count yet.
type reservation struct {
	owner *memory.Owner
	bytes atomic.Int64 // 0 once it has ended
	timer *time.Timer  // may be nil
	asked time.Time    // when the writer began to wait for it; set only in Writer.ahead
}

// end may be called more than once, and on nil.
func (r *reservation) end() {
	if r == nil {
		return
	}
	if r.timer != nil {
		r.timer.Stop()
	}
	r.withdraw()
}

func (r *reservation) withdraw() {
	if bytes := r.bytes.Swap(0); bytes > 0 {
		r.owner.Withdraw(bytes)
	}
}

// spare returns how much of the pool is left for messages that exceed their share. A quarter stays for the others.
func (w *Writer) spare() int64 {
	pool := &w.s.g.o.Memory.Publishes
	return pool.Free() - pool.Limit()/4
}

// needsReservation is false for most messages, which then touch no shared counter.
func (w *Writer) needsReservation(size int) bool {
	return size > memory.Small || w.s.g.o.Memory.Publishes.Crowded()
}

// reserve waits until the session and the topics of a payload have room for it. The caller ends the result.
func (w *Writer) reserve(ctx context.Context, p payload) (*reservation, error) {
	if w.s.traits.storesFromFrames {
		return nil, nil
	}

	// The front end may have waited before it read the message.
	size, ahead := p.size(), w.ahead
	w.ahead = nil
	if ahead != nil && ahead.bytes.Load() >= int64(size) {
		return ahead, nil
	}

	// If that reservation has expired, the message has had its turn. A second wait would hold up other input, whose
	// reservations would expire too.
	late := ahead != nil && ahead.bytes.Load() == 0
	ahead.end()
	if late && w.spare() >= int64(size) {
		return nil, nil
	}

	// A message keeps its place in the line. It passes the window only once, because that can stay closed while a slow
	// queue stores its backlog.
	var asked time.Time
	if ahead != nil {
		asked = ahead.asked
	} else if err := w.AwaitWindow(ctx); err != nil {
		return nil, err
	}
	if !w.needsReservation(size) {
		return nil, nil
	}

	// A message that will be refused must not wait. The targets are found again afterwards, because they can change.
	if err := p.authorize(); err != nil {
		return nil, err
	}
	to, err := p.targets()
	if err != nil {
		return nil, err
	}

	// A large message that the front end has read is in the way of other input, so it is better kept in a file.
	traits := &w.s.traits
	due := w.commits || traits.grantsCredit || (size > memory.Small && traits.memoryPatience == 0)
	return w.reserveIn(ctx, to, size, precedence{asked: asked, due: due})
}

// precedence is what lets a message pass others in a wait for memory.
type precedence struct {
	// asked is when the message first began to wait, or zero. It is served before those that began later.
	asked time.Time
	// due lets the message pass even if its topic has stalled. It then moves to a file, unless it is shared.
	due bool
}

// reserveIn waits for each target in turn, and keeps the bytes only in the last one, because the targets of a large
// fanout share one copy.
func (w *Writer) reserveIn(ctx context.Context, to []router.Target, size int, p precedence) (r *reservation, _ error) {
	pool := &w.s.g.o.Memory.Publishes
	p.due = p.due && len(to) < queue.FanoutTargets
	if len(to) == 0 {
		to = []router.Target{{}}
	} else if !pool.Crowded() {
		to = to[:1]
	}

	for i := range to {
		owner, bytes := pool.OwnerOf(idOf(to[i].Topic)), int64(size)
		if size <= memory.Small && owner.Admits(bytes) {
			continue
		}

		r.end()
		if !owner.TryAcquire(bytes) {
			if err := w.awaitShare(ctx, to[i].Topic, owner, bytes, p); err != nil {
				return nil, err
			}
		}
		r = &reservation{owner: owner}
		r.bytes.Store(bytes)
	}
	return r, nil
}

// AwaitRoom waits until a message of this size would fit, so that a front end can leave a large body in the socket. The
// body of m is not needed. The room is kept for the writer's next write.
func (w *Writer) AwaitRoom(ctx context.Context, vhost string, m *message.Message, size int) error {
	if name := w.s.client.StoreIn; name != "" {
		return w.AwaitRoomIn(ctx, w.s.g.o.Image().Queue(vhost, name), size+sizeOf(m))
	}

	// The write reports the errors. A client without the permission must not take a queue's share.
	var to []router.Target
	if o := &w.s.g.o; o.Guard.MayPublish(w.s.client.Identity, vhost, m) {
		to, _ = o.Queues.Targets(vhost, m, nil, nil)
	}
	return w.reserveAhead(ctx, to, size+sizeOf(m))
}

// AwaitRoomIn is like AwaitRoom for a message to one topic, which may be nil. The size includes any overhead.
func (w *Writer) AwaitRoomIn(ctx context.Context, t *meta.Topic, size int) error {
	to := [1]router.Target{}
	if t != nil {
		name := nameOf(t)
		if w.s.g.o.Guard.MayPublish(w.s.client.Identity, name.VHost, &message.Message{RoutingKey: name.Name}) {
			to[0].Topic = t
		}
	}
	return w.reserveAhead(ctx, to[:], size)
}

// reserveAhead sets w.ahead. The client decides how long its message takes to arrive, so the reservation expires, and
// none is kept for a message that would take much of the pool.
func (w *Writer) reserveAhead(ctx context.Context, to []router.Target, size int) error {
	if err := w.reserveNext(ctx, to, size); err != nil || w.ahead == nil {
		return err
	}

	if int64(size) > w.s.g.o.Memory.Publishes.Limit()/8 {
		w.ahead.withdraw()
	} else {
		w.ahead.timer = time.AfterFunc(memory.Patience, w.ahead.withdraw)
	}
	return nil
}

// reserveNext replaces w.ahead.
func (w *Writer) reserveNext(ctx context.Context, to []router.Target, size int) (err error) {
	w.Unload()
	if err := w.AwaitWindow(ctx); err != nil || !w.needsReservation(size) {
		return err
	}
	asked := time.Now()
	if w.ahead, err = w.reserveIn(ctx, to, size, precedence{due: w.s.traits.grantsCredit}); w.ahead != nil {
		w.ahead.asked = asked
	}
	return err
}

// Load gets a message for the writer's next write to a topic, which may be nil. It is for a message whose size is known
// only when it is in memory, such as a compressed one. If there is no room for it then, Load drops it, waits, and loads
// it again. The caller must call Unload.
func Load[M any](ctx context.Context, w *Writer, t *meta.Topic, load func() (m M, size int, err error)) (M, error) {
	var none M
	to := []router.Target{{Topic: t}}

	// A throttled client must not keep memory that others need.
	if err := w.s.awaitQuota(ctx, meta.QuotaProducerRate, w.s.produced.Pause); err != nil {
		return none, err
	}

	m, size, err := load()
	if err != nil {
		return none, err
	}
	if w.reserveNext(expired, to, size) == nil {
		return m, nil
	}

	if err := w.reserveNext(ctx, to, size); err != nil {
		return none, err
	}
	m, _, err = load()
	return m, err
}

// Unload ends the reservation of Load or AwaitRoom, unless a write has done so.
func (w *Writer) Unload() {
	w.ahead.end()
	w.ahead = nil
}
