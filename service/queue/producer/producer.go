package producer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/spill"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// idleTimeout is how long an unused producer is kept. It is far shorter than the time after which a partition forgets a
// producer ID.
const idleTimeout = time.Hour

// confirmBytes is the memory that a message needs until it is confirmed, in addition to its record.
const confirmBytes = 64

// producer appends the messages of all this broker's publishers to one partition. It is an idempotent producer that
// finishes one batch at a time, and messages that arrive meanwhile form the next batch. Messages therefore keep their
// order, a retry after a failover stores nothing twice (rule Q7), and many small messages share one log entry. Some
// batches are sent ahead of their turn: see ahead.go and ahead_open.go.
type producer struct {
	s         *Producers
	key       meta.PartitionKey
	queue     *meta.Queue // the queue's declaration; nil for a plain topic
	temporary bool
	ordered   bool // the queue orders by key
	added     bool // the partition was added after the declaration

	mu         sync.Mutex // guards the fields below, up to and including p.batchLimit
	full       []batch    // closed batches that wait to be sent
	next       batch      // the open batch
	free       []batch    // empty batches for reuse
	running    bool
	used       time.Time       // when the producer last became idle
	sending    int32           // the number of messages in flight
	waiters    []chan struct{} // closed when the batch in flight is finished
	since      time.Time       // when the batch in flight was first sent
	retired    bool
	leading    int32 // the number of messages in flight while batches may be sent ahead of them, or 0
	pace       pacing
	batchLimit batchLimit

	// Only the goroutine that has the batch in flight changes the fields below, and only while leading is 0.
	producerID int64 // -1 until an ID is assigned
	sequence   int32
	aheadFrom  time.Time // no batch is sent ahead before this time
}

// batchLimit caches max.message.bytes of a topic, with the settings from which it was resolved.
type batchLimit struct {
	bytes  int
	topic  *meta.Topic
	broker *config.Broker
}

func (l *batchLimit) refresh(t *meta.Topic, b *config.Broker) {
	if t != nil && (t != l.topic || b != l.broker) {
		settings, _ := config.ResolveTopic(t.Configs, b) // the result is usable even after an error
		*l = batchLimit{settings.MaxMessageBytes, t, b}
	}
}

// batch is a record batch under construction, with the publishers that wait for it.
type batch struct {
	data []byte // HeaderSize free bytes, then the records
	// shared replaces data while all messages of the batch are for many queues: see fanout.go.
	shared      []*rpc.SharedRecord
	sharedBytes int

	count   int32
	tags    []uint64
	runs    []confirmRun
	waiters []chan struct{} // closed when the batch is finished

	flags  byte  // rpc.FlagDelayed and others
	offset int64 // of the first record once it is stored, or -1 if the leader did not report it

	// The lowest and the highest number of partitions among which a key has chosen this one, or 0: see placements.go.
	fewest, most int32

	uncertain bool          // an attempt of the current send may have stored the batch
	ahead     *aheadAttempt // nil unless the batch was sent ahead of its turn
	leads     bool          // the next attempt sends the batches of producer.full behind it

	owner    *memory.Owner // the topic's account in the pool Publishes
	counted  int64         // the bytes that the owner counts in the pool
	referred int64         // the bytes of shared records, which the owner holds and a fanoutConfirmer counts
	pooled   *[]byte       // the buffer that batch.reserve has taken for data, or nil

	// file replaces data while the partition stores nothing: see stall.go.
	file *spill.File
	lent bool // data may still be read for that file, so its buffer must not be reused
}

// confirmRun is a series of consecutive messages in a batch that have the same confirmer.
type confirmRun struct {
	c     message.Confirmer
	count int
}

func (o *batch) reset() {
	if o.lent {
		*o = batch{}
		return
	}
	if o.pooled != nil {
		buffers.Put(o.pooled)
		o.pooled, o.data = nil, nil
	}
	if cap(o.data) > 4*rpc.BatchBytes {
		o.data = nil
	}
	clear(o.runs)
	o.data, o.count, o.tags, o.runs, o.waiters = o.data[:0], 0, o.tags[:0], o.runs[:0], nil
	o.shared, o.sharedBytes, o.flags = nil, 0, 0
	o.ahead = nil
	o.fewest, o.most = 0, 0
	o.owner, o.counted, o.referred = nil, 0, 0
}

// add appends a message, or returns false if the batch would exceed the given limit in bytes. An empty batch accepts
// any message.
func (o *batch) add(key []byte, m *message.Message, c message.Confirmer, tag uint64, limit int) bool {
	if o.count > 0 && o.size()+m.Size() > rpc.BatchBytes {
		return false
	}
	o.unshare()
	if o.count > 0 { // The first message may be large, and often stays alone.
		o.reserve(len(o.data) + m.Size() + recordOverhead)
	}
	if len(o.data) == 0 {
		o.data = append(o.data, make([]byte, record.HeaderSize)...)
	}
	batch := message.AppendRecord(o.data, 0, o.count, key, m)
	if o.count > 0 && len(batch) > limit {
		return false
	}
	o.data = batch
	o.note(appendFlags(m), c, tag)
	return true
}

// note counts a message that was added, and records its flags and its publisher.
func (o *batch) note(flags byte, c message.Confirmer, tag uint64) {
	o.count++
	o.flags |= flags
	o.tags = append(o.tags, tag)
	if n := len(o.runs); n > 0 && o.runs[n-1].c == c {
		o.runs[n-1].count++
		return
	}
	if _, ok := c.(message.OffsetConfirmer); ok {
		o.flags |= rpc.FlagWantsOffset
	}
	o.runs = append(o.runs, confirmRun{c, 1})
}

// confirm reports the outcome to all publishers.
func (o *batch) confirm(err error) {
	tags := o.tags
	for _, r := range o.runs {
		r.c.Confirmed(tags[:r.count], err)
		tags = tags[r.count:]
	}
}

// add copies a message into the open batch. Another goroutine later confirms the message. add returns false if the
// producer was retired (see p.retire). The argument among is for placeLocked.
func (p *producer) add(key []byte, among int32, m *message.Message, c message.Confirmer, tag uint64) bool {
	p.mu.Lock()
	if p.retired {
		p.mu.Unlock()
		return false
	}
	if p.next.count == 1 { // the limit matters only from the second message on
		p.batchLimit.refresh(p.s.Node.Image().TopicByID(p.key.Topic), p.s.Node.Config())
	}
	for !p.next.add(key, m, c, tag, p.batchLimit.bytes) {
		p.full = append(p.full, p.next)
		p.next = p.emptyLocked()
	}
	p.placeLocked(among)
	p.countLocked()
	p.paceLocked()
	start := !p.running
	p.running = true
	p.mu.Unlock()
	if start {
		p.s.Go(p.run)
	}
	return true
}

// countLocked counts the growth of the open batch in the topic's share of the memory budget. It never waits: the
// gateway does that before it publishes.
func (p *producer) countLocked() {
	o := &p.next
	if o.owner == nil {
		o.owner = p.s.Memory.Publishes.OwnerOf(p.key.Topic)
	}

	if size := int64(len(o.data)) + int64(o.count)*confirmBytes; size > o.counted {
		size += min(size/8, memory.Small) // so that most small messages do not touch the shared counter
		o.owner.Add(size - o.counted)
		o.counted = size
	}
	if shared := int64(o.sharedBytes); shared > o.referred {
		o.owner.Hold(shared - o.referred)
		o.referred = shared
	}
}

// flushed returns a channel that is closed when all messages added so far are stored or refused. It returns nil if no
// message is pending.
func (p *producer) flushed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.running {
		return nil
	}
	done := make(chan struct{})
	switch {
	case p.next.count > 0:
		p.next.waiters = append(p.next.waiters, done)
	case len(p.full) > 0:
		last := &p.full[len(p.full)-1]
		last.waiters = append(last.waiters, done)
	default:
		p.waiters = append(p.waiters, done)
	}
	return done
}

// retire stops an idle producer from accepting messages, if it was unused for idleTimeout or its queue was deleted. It
// reports whether it did so.
func (p *producer) retire() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = !p.running && (time.Since(p.used) > idleTimeout || p.s.Node.Image().TopicByID(p.key.Topic) == nil)
	return p.retired
}

// emptyLocked returns an empty batch, reusing a buffer if possible.
func (p *producer) emptyLocked() (o batch) {
	if n := len(p.free); n > 0 {
		o = p.free[n-1]
		p.free = p.free[:n-1]
	}
	return o
}

// run sends batches until none is left, or until it hands a shared batch and the producer over to Producers.dispatch.
func (p *producer) run() {
	for {
		out, ok := p.take()
		if !ok {
			return
		}
		if len(out.shared) > 0 {
			p.s.dispatch([]flight{{p, out}})
			return
		}
		p.sendInParts(&out)
		p.release(&out)
	}
}

// take returns the next batch, which is then in flight. If there is none, the producer becomes idle.
func (p *producer) take() (out batch, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case len(p.full) > 0:
		out = p.full[0]
		p.full[0] = batch{}
		p.full = p.full[1:]
	case p.next.count > 0:
		out, p.next = p.next, p.emptyLocked()
	default:
		p.running, p.full, p.free = false, nil, nil
		p.used, p.next = time.Now(), batch{} // an idle producer keeps no buffers
		return out, false
	}
	p.sending, p.since, p.waiters = out.count, time.Now(), out.waiters
	if out.ahead == nil {
		p.pace.sent = p.since
	}
	return out, true
}

// release ends the flight of a batch whose outcome has been reported.
func (p *producer) release(out *batch) {
	p.s.placements.add(p.key, out.fewest, -1)
	out.dropFile(&p.s.Memory.Publishes)
	out.owner.Hold(-out.referred)
	out.owner.Release(out.counted)
	out.reset()

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, done := range p.waiters {
		close(done)
	}
	p.sending, p.waiters = 0, nil
	if len(p.free) < 2 && !p.s.Memory.Publishes.Crowded() {
		p.free = append(p.free, *out)
	}
}

// ensureID gets a producer ID unless the producer has one. It returns false if no ID is available yet.
func (p *producer) ensureID() bool {
	if p.producerID < 0 {
		id, err := p.s.ids.next(p.s)
		if err != nil {
			return false
		}
		p.producerID, p.sequence = id, 0
	}
	return true
}

// stored handles the rest of the answer AppendStored.
func (p *producer) stored(out *batch, answer []byte) {
	out.offset = -1
	if offset, n := binary.Uvarint(answer); n > 0 {
		out.offset = int64(offset)
	}
	p.sequence = nextSequence(p.sequence, out.count)
}

// nextSequence returns the sequence number that follows a batch.
func nextSequence(first, count int32) int32 { return int32((int64(first) + int64(count)) & 0x7fffffff) }

// send sends a batch, and returns when the batch is committed or permanently refused. If there is no leader, it retries
// for as long as the queue exists. Every error except rpc.ErrUnknownOutcome means that the queue does not have the
// batch, and never will (safety rule 27).
func (p *producer) send(out *batch) error {
	out.uncertain = out.flags&rpc.FlagResent != 0
	err := p.sendAttempts(out)
	if err == nil || !out.uncertain || errors.Is(err, rpc.ErrDeleted) {
		return err
	}
	// An earlier attempt may have used the sequence numbers, and the next batch would then be dropped as a duplicate.
	p.producerID = -1
	return fmt.Errorf("%w: %v", rpc.ErrUnknownOutcome, err) //nolint:errorlint // callers must not see a refusal
}

// sendAttempts repeats a batch until the answer is final. Its error describes only the last attempt.
func (p *producer) sendAttempts(out *batch) error {
	size := out.size()
	if size > meta.MaxQueueBatch {
		return rpc.ErrTooLarge // no request can carry this batch, and retrying would block all later messages
	}
	defer p.s.diskFull.set(p, false)
	watch := p.watchStall(out)
	defer watch.stop()

	flags := out.flags | rpc.FlagSplittable
	pause, link := host.Backoff(), p.mirrorGeneration()
	for {
		if err := p.s.Ctx.Err(); err != nil {
			return host.ErrStopping
		}
		if out.uncertain && p.mirrorGeneration() != link {
			return errForgotten
		}
		if !p.ensureID() {
			_ = p.s.Sleep(pause.Next())
			continue
		}
		answer, err := p.attempt(watch, size, flags)
		out.uncertain = out.uncertain || isUncertain(answer, err)
		notYet := err == nil && len(answer) > 0 && rpc.AppendOutcome(answer[0]) == rpc.AppendNotStored
		if !notYet && !errors.Is(err, rpc.ErrNoLeader) {
			flags |= rpc.FlagResent
		}
		if errors.Is(err, rpc.ErrDeleted) || errors.Is(err, errUnreadable) {
			return err
		}
		if err == nil && len(answer) > 0 {
			switch rpc.AppendOutcome(answer[0]) {
			case rpc.AppendSplit:
				return readSplit(answer[1:])
			case rpc.AppendStored:
				p.stored(out, answer[1:])
				return nil
			case rpc.AppendUnknownProducer:
				p.producerID = -1 // safe, because neither this batch nor a later one is in the log
				continue
			case rpc.AppendDiskFull:
				// A temporary queue has no other replica. Waiting for it would block the publishers of all queues that
				// share its exchanges.
				if p.temporary {
					return rpc.ErrQueueFull
				}
				p.s.diskFull.set(p, true)
			case rpc.AppendRefused:
				return rpc.RefusalOf(answer)
			case rpc.AppendTooLarge:
				return rpc.ErrTooLarge
			case rpc.AppendRetry, rpc.AppendNotStored:
				if err := refusal.IfReadOnly(p.s.Node.Image().TopicByID(p.key.Topic)); err != nil {
					p.producerID = -1 // a mirror may copy batches that have the same ID
					return err
				}
			}
		}
		_ = p.s.Sleep(pause.Next())
	}
}

// errForgotten ends the attempts of a batch that its partition might store a second time, because a switch of clusters
// makes it forget all producers (rule M11).
var errForgotten = errors.New("a mirror has closed the queue meanwhile")

// mirrorGeneration changes whenever a mirror closes the producer's topic.
func (p *producer) mirrorGeneration() uint64 {
	if t := p.s.Node.Image().TopicByID(p.key.Topic); t != nil && t.Mirror != nil {
		return t.Mirror.Generation
	}
	return 0
}

// requestHead is the size of an append request without its batch.
const requestHead = 21

// requestHeader is what a request says about its records.
type requestHeader struct {
	flags    byte
	count    int32
	id       int64
	sequence int32
}

// attempt sends the watched batch to its leader once.
func (p *producer) attempt(watch *stallWatch, size int, flags byte) ([]byte, error) {
	out := watch.out
	head := requestHeader{flags: flags, count: out.count, id: p.producerID, sequence: p.sequence}
	defer p.stopLeading()
	return p.ask(head, size, watch.appendTo, func() {
		if out.leads {
			out.leads = false
			p.lead(out)
		}
	})
}

// ask sends a request with the batch that the function records appends. The request exists only until it is sent, so a
// batch that waits takes no more memory than its records. ask calls built once, on the caller's goroutine: when the
// request is complete, or else before it returns.
func (p *producer) ask(
	head requestHeader, size int, records func(dst []byte) ([]byte, error), built func(),
) ([]byte, error) {
	built = sync.OnceFunc(built)
	defer built()
	began := time.Now()
	defer func() { p.pace.took.Store(int64(time.Since(began))) }()

	return p.s.rpc.AskWith(p.key, clusterwire.KindAppend, requestHead+size, func(dst []byte) ([]byte, error) {
		prefix := append(rpc.AppendKey(dst, p.key), head.flags)
		request, err := records(prefix)
		if err != nil {
			return nil, err
		}

		now := time.Now().UnixMilli()
		record.Batch(request[len(prefix):]).Seal(0, head.count, now, now, head.id, 0, head.sequence)
		built()
		return request, nil
	})
}

// isUncertain reports whether an attempt has an unknown outcome.
func isUncertain(answer []byte, err error) bool {
	if err != nil {
		return !errors.Is(err, rpc.ErrNoLeader) && !errors.Is(err, cluster.ErrNotSent)
	}
	return len(answer) == 0 || rpc.AppendOutcome(answer[0]) == rpc.AppendRetry
}

// appendFlags returns the flags that a batch must have if it contains m. An older leader ignores flags that it does not
// know.
func appendFlags(m *message.Message) (flags byte) {
	if m.Delayed {
		flags |= rpc.FlagDelayed
	}
	if m.Priority() > options.NormalPriority {
		flags |= rpc.FlagHighPriority
	}
	return flags
}
