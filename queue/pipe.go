package queue

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
)

const (
	// maxMessage bounds a message with its properties, unless balsa.amqp.message.max.bytes is raised. It is max.message.bytes of a new queue.
	maxMessage = 16 << 20
	// pipeBatch bounds the records of one batch, unless a single one is larger. It is below Kafka's default for max.message.bytes.
	pipeBatch = 512 << 10
	// appendTimeout bounds one attempt to append a batch. The next one may go to another leader.
	appendTimeout = 10 * time.Second
	// pipeIdle is how long a pipe without messages is kept. Partitions forget producers that are silent for much longer than that.
	pipeIdle = time.Hour
)

// pipe appends the messages of all this broker's publishers to one partition. It is an idempotent producer with one batch on its way: what
// comes meanwhile makes up the next batch. So messages keep their order, a retry after a failover stores nothing twice (rule Q7), and many
// small messages share an entry of the log.
type pipe struct {
	s         *Service
	key       meta.PartitionKey
	queue     *meta.Queue // as it was declared; nil for a plain topic
	temporary bool

	mu      sync.Mutex // guards the following
	full    []outgoing // batches that wait to be sent
	next    outgoing   // the one behind them, which takes messages
	free    []outgoing // empty ones, to be used again
	running bool
	used    time.Time       // when run last ended
	sending int32           // messages of the batch on its way
	sent    []chan struct{} // closed when that is stored
	since   time.Time       // when that was sent first
	retired bool
	largest largestBatch

	// Only run uses these.
	producerID int64 // -1: none yet
	sequence   int32
}

// largestBatch is max.message.bytes of a topic, and the settings from which it follows.
type largestBatch struct {
	bytes  int
	topic  *meta.Topic
	broker *config.Broker
}

func (l *largestBatch) refresh(t *meta.Topic, b *config.Broker) {
	if t != nil && (t != l.topic || b != l.broker) {
		settings, _ := config.ResolveTopic(t.Configs, b) // it is usable after an error, too
		*l = largestBatch{settings.MaxMessageBytes, t, b}
	}
}

// outgoing is a batch under construction, and who waits for it.
type outgoing struct {
	batch []byte // HeaderSize free bytes, then the records
	count int32
	tags  []uint64
	runs  []run
	sent  []chan struct{} // closed when the batch is stored

	flags byte // appendDelayed and appendUrgent
}

// run is the part of a batch that one publisher sent without others in between.
type run struct {
	c     Confirmer
	count int
}

func (o *outgoing) reset() {
	if cap(o.batch) > 4*pipeBatch {
		o.batch = nil
	}
	clear(o.runs)
	o.batch, o.count, o.tags, o.runs, o.sent = o.batch[:0], 0, o.tags[:0], o.runs[:0], nil
	o.flags = 0
}

// add returns false if the batch would have more than limit bytes. An empty batch takes any message.
func (o *outgoing) add(key []byte, m *message.Message, c Confirmer, tag uint64, limit int) bool {
	if o.count > 0 && len(o.batch)+m.Size() > pipeBatch {
		return false
	}
	if len(o.batch) == 0 {
		o.batch = append(o.batch, make([]byte, record.HeaderSize)...)
	}
	batch := message.AppendRecord(o.batch, 0, o.count, key, m)
	if o.count > 0 && len(batch) > limit {
		return false
	}
	o.batch = batch
	o.count++
	o.flags |= appendFlags(m)
	o.tags = append(o.tags, tag)
	if n := len(o.runs); n > 0 && o.runs[n-1].c == c {
		o.runs[n-1].count++
		return true
	}
	o.runs = append(o.runs, run{c, 1})
	return true
}

// confirm tells all publishers the outcome.
func (o *outgoing) confirm(err error) {
	tags := o.tags
	for _, r := range o.runs {
		r.c.Confirmed(tags[:r.count], err)
		tags = tags[r.count:]
	}
}

// publish takes a message, which it copies. The confirmation comes from another goroutine. It returns false if another pipe has taken over.
func (p *pipe) publish(key []byte, m *message.Message, c Confirmer, tag uint64) bool {
	p.mu.Lock()
	if p.retired {
		p.mu.Unlock()
		return false
	}
	if p.next.count == 1 { // a single message needs no limit
		p.largest.refresh(p.s.node.Image().TopicsByID[p.key.Topic], p.s.node.Config())
	}
	for !p.next.add(key, m, c, tag, p.largest.bytes) {
		p.full = append(p.full, p.next)
		p.next = p.emptyLocked()
	}
	start := !p.running
	p.running = true
	p.mu.Unlock()
	if start {
		p.s.wg.Go(p.run)
	}
	return true
}

// flushed returns a channel that is closed when all that the pipe has now is stored; nil: it has nothing.
func (p *pipe) flushed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.running {
		return nil
	}
	done := make(chan struct{})
	switch {
	case p.next.count > 0:
		p.next.sent = append(p.next.sent, done)
	case len(p.full) > 0:
		last := &p.full[len(p.full)-1]
		last.sent = append(last.sent, done)
	default:
		p.sent = append(p.sent, done)
	}
	return done
}

// published waits until the messages are stored that clients of this broker have published to a queue so far: a client may ask for what it has
// just published. If the queue has no leader, or no room, the answer does not wait for them.
func (s *Service) published(ctx context.Context, key meta.PartitionKey) {
	s.pipeMu.RLock()
	p := s.pipes[key]
	s.pipeMu.RUnlock()
	if p == nil {
		return
	}
	if _, blocked := s.Blocked(); blocked {
		return
	}
	patience := time.NewTimer(time.Second)
	defer patience.Stop()
	if done := p.flushed(); done != nil {
		select {
		case <-done:
		case <-patience.C:
		case <-ctx.Done():
		}
	}
}

// retire ends the pipe if it was not used for long, or its queue was deleted.
func (p *pipe) retire() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retired = !p.running && (time.Since(p.used) > pipeIdle || p.s.node.Image().TopicsByID[p.key.Topic] == nil)
	return p.retired
}

// emptyLocked returns a batch without messages, with an old buffer if there is one.
func (p *pipe) emptyLocked() (o outgoing) {
	if n := len(p.free); n > 0 {
		o = p.free[n-1]
		p.free = p.free[:n-1]
	}
	return o
}

// run sends batch after batch until no message waits.
func (p *pipe) run() {
	for {
		p.mu.Lock()
		var out outgoing
		switch {
		case len(p.full) > 0:
			out = p.full[0]
			p.full[0] = outgoing{}
			p.full = p.full[1:]
		case p.next.count > 0:
			out, p.next = p.next, p.emptyLocked()
		default:
			p.running, p.full, p.free = false, nil, nil
			p.used, p.next = time.Now(), outgoing{} // an idle pipe has no buffers
			p.mu.Unlock()
			return
		}
		p.sending, p.since, p.sent = out.count, time.Now(), out.sent
		p.mu.Unlock()
		p.deliver(&out)
		out.reset()
		p.mu.Lock()
		for _, done := range p.sent {
			close(done)
		}
		p.sending, p.sent = 0, nil
		if len(p.free) < 2 {
			p.free = append(p.free, out)
		}
		p.mu.Unlock()
	}
}

// send returns when the batch is committed, or can never be. It tries again for as long as its queue exists: the publisher waits for a
// leader.
func (p *pipe) send(out *outgoing) error {
	if len(out.batch) > meta.MaxQueueBatch {
		return errTooLarge // no frame could carry it, and the messages behind it would wait for ever
	}
	defer p.s.blocked.set(p, false)
	payload := make([]byte, 0, 21+len(out.batch))
	flags := out.flags | appendSplittable
	var pause backoff
	for {
		if err := p.s.ctx.Err(); err != nil {
			return errStopping
		}
		if p.producerID < 0 {
			id, err := p.s.ids.next(p.s)
			if err != nil {
				_ = p.s.sleep(pause.next())
				continue
			}
			p.producerID, p.sequence = id, 0
		}
		// Raft keeps the bytes that the partition was given, also after an error: each attempt has its own.
		now := time.Now().UnixMilli()
		record.Batch(out.batch).Seal(0, out.count, now, now, p.producerID, 0, p.sequence)
		payload = append(appendKey(payload[:0], p.key), flags)
		payload = append(payload, out.batch...)
		answer, err := p.s.askLeader(p.key, clusterwire.KindAppend, payload, appendTimeout)
		notYet := err == nil && len(answer) > 0 && appendOutcome(answer[0]) == appendNotYet
		if !notYet && !errors.Is(err, errNoLeader) {
			flags |= appendAgain
		}
		if errors.Is(err, errDeleted) {
			return err
		}
		if err == nil && len(answer) > 0 {
			switch appendOutcome(answer[0]) {
			case appendSplit:
				return readSplit(answer[1:])
			case appendDone:
				p.sequence = int32((int64(p.sequence) + int64(out.count)) & 0x7fffffff)
				return nil
			case appendUnknown:
				p.producerID = -1 // no other batch is on its way, and this one is not in the log
				continue
			case appendFull:
				if p.temporary { // it has no other replica, and would block the publishers of all queues on its exchanges
					return errQueueFull
				}
				p.s.blocked.set(p, true)
			case appendRefused:
				return errQueueFull
			case appendTooLarge:
				return errTooLarge
			case appendLater, appendNotYet:
			}
		}
		_ = p.s.sleep(pause.next())
	}
}

var (
	errQueueFull = errors.New("queue: the queue is full, and refuses new messages")
	errTooLarge  = refusal.Errorf(refusal.Invalid, "message is larger than the queue's topic takes")
)
