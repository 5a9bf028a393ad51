package queue

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/deadletter"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/message"
)

const (
	// lettersInHand bounds the dead letters of a queue that are on their way.
	lettersInHand = 1000
	// letterBytes is the size of a queue's letters that wait for their targets at which no further one is published. A target without a leader
	// may take none for long.
	letterBytes = 16 << 20
	// letterRetry is the pause after which a dead letter is published again.
	letterRetry = time.Second
)

// letters publishes the messages that the ledger's Worker holds: dead letters, and what the queue forwards. It settles each when all its targets have it.
// If the leader fails before, the next one publishes the letter again.
type letters struct {
	inHand atomic.Int64 // letters that were taken and are not settled
	bytes  atomic.Int64 // of the letters that were published and not confirmed
	warned atomic.Bool  // the log has told of a letter that is too large

	mu      sync.Mutex // guards the following
	after   uint64     // the delivery number of the last one that was taken
	done    []ledger.Range
	logging bool
}

// bury publishes the letters of messages that have died.
func (l *lead) bury(limits *limits) {
	b := &l.letters
	var list []ledger.Delivery
	var end int64
	l.view(func(book *ledger.Ledger) {
		end = book.End()
		b.mu.Lock()
		defer b.mu.Unlock()
		room := lettersInHand - int(b.inHand.Load())
		book.EachUnacked(ledger.Republisher, b.after, func(d ledger.Delivery) bool {
			if room--; room < 0 {
				return false
			}
			list = append(list, d)
			b.after = d.Number
			return true
		})
		b.inHand.Add(int64(len(list)))
	})
	if limits.forwarding != nil && !l.half { // they stand in the order of their times
		offsets := make([]int64, len(list))
		for i := range list {
			offsets[i] = list[i].Offset
		}
		l.gather(offsets, end)
	}
	for i := range list {
		if b.bytes.Load() >= letterBytes {
			b.mu.Lock()
			b.after = list[i].Number - 1
			b.mu.Unlock()
			b.inHand.Add(-int64(len(list) - i))
			l.plan(letterRetry)
			return
		}
		confirm := &letterConfirmer{l: l, delivery: list[i], end: end, way: toExchange}
		if list[i].Reason == ledger.ReasonForward && limits.forwarding != nil {
			confirm.way = toTarget
		}
		l.publishLetter(limits, confirm)
	}
}

// publishLetter forwards one message, or publishes its dead letter. It is one attempt, whose outcome confirm hears.
func (l *lead) publishLetter(limits *limits, confirm *letterConfirmer) {
	if l.ctx.Err() != nil {
		return
	}
	if confirm.way == toOwnQueue {
		limits = limits.withOwnLetters(l.name().Name)
	}
	d := &confirm.delivery
	confirm.limits = limits
	if l.letters.bytes.Load() >= letterBytes || !l.s.node.Leased() {
		confirm.again()
		return
	}
	m, err := l.messages.read(l, d.Offset, confirm.end)
	if errors.Is(err, errNoMessage) || (err == nil && !limits.letters) {
		confirm.settle()
		return
	}
	if err != nil {
		l.s.log.Error("A dead message cannot be read", "queue", l.queue, "offset", d.Offset, "err", err)
		confirm.again()
		return
	}
	confirm.size = letterSize(&m.message)
	l.letters.bytes.Add(confirm.size)
	if confirm.way == toTarget {
		if err := l.forward(limits.forwarding, &m, confirm); err != nil {
			confirm.Confirmed(nil, err)
		}
		return
	}
	vhost := l.name().VHost
	publish := func() {
		letter, err := l.letter(&m.message, d.Reason, limits)
		routed := false
		if err == nil {
			routed, err = l.s.publish(vhost, &letter.Message, letter.Cycles, confirm, d.Number)
		}
		if !routed {
			if limits.forwarding != nil { // letters that wait in large numbers would stop the forwarding
				confirm.way = toOwnQueue
			}
			confirm.Confirmed(nil, errors.Join(err, errNoRoute))
		}
	}
	if !limits.ownLetters || l.s.node.Image().Queue(vhost, *limits.key) != nil {
		publish()
		return
	}
	l.s.wg.Go(func() { // the declaration may take long, and the queue has other work
		if _, err := l.s.ensure(vhost, *limits.key, nil); err != nil {
			l.s.log.Debug("A dead-letter queue cannot be declared", "queue", *limits.key, "err", err)
		}
		publish()
	})
}

// buryRefused publishes dead letters of messages that the full queue has refused, if it is to. Each is tried once, and dropped
// if too many wait for their targets: its publisher was told that it was refused.
func (l *lead) buryRefused(b record.Batch) {
	limits := l.tending.limits.Load()
	if limits == nil || !limits.refusedDie || !limits.letters {
		return
	}
	parser := l.parser()
	_ = record.ForEach(b, record.Limits{}, func(r *record.Record) bool { // the batch was checked
		m := parser.Parse(r)
		if l.letters.bytes.Load() >= letterBytes {
			return false
		}
		if letter, err := l.letter(&m, ledger.ReasonMaxLength, limits); err == nil {
			size := refusedLetter{&l.letters, letterSize(&m)}
			l.letters.bytes.Add(size.bytes)
			if routed, _ := l.s.publish(l.name().VHost, &letter.Message, letter.Cycles, size, 0); !routed {
				size.Confirmed(nil, nil)
			}
		}
		return true
	})
}

// letterSize is what a letter of m takes while it waits, about.
func letterSize(m *message.Message) int64 { return int64(m.Size() + 1<<10) }

// refusedLetter counts while it waits for its targets. What becomes of it is nobody's concern.
type refusedLetter struct {
	letters *letters
	bytes   int64
}

func (r refusedLetter) Confirmed([]uint64, error) { r.letters.bytes.Add(-r.bytes) }

// name is what AMQP clients call the queue.
func (l *lead) name() meta.QueueName {
	if t := l.s.node.Image().TopicsByID[l.key.Topic]; t != nil && t.Queue != nil {
		return t.Queue.Key()
	}
	return meta.QueueName{VHost: meta.DefaultVHost, Name: l.queue}
}

func (l *lead) letter(m *message.Message, reason ledger.Reason, limits *limits) (*deadletter.Letter, error) {
	now, _ := l.s.clock()
	return deadletter.New(m, deadletter.Death{
		Queue: l.name().Name, Reason: reason, Time: time.UnixMilli(now), Exchange: limits.exchange, Key: limits.key,
	})
}

var errNoRoute = errors.New("queue: no queue takes the dead letter")

// letterCounts counts the dead letters of the queues that this broker leads.
type letterCounts struct{ stored, dropped atomic.Int64 }

// way says where the leader sends a message that the Republisher holds. A queue that forwards tries the ways in this order.
type way int

const (
	toTarget   way = iota // the message itself is forwarded
	toExchange            // its dead letter goes to the dead-letter exchange
	toOwnQueue            // its dead letter goes to a queue that the broker declares
)

// letterConfirmer hears what became of one letter, in all attempts. They follow one another.
type letterConfirmer struct {
	l        *lead
	limits   *limits
	delivery ledger.Delivery
	end      int64
	size     int64 // counts in letters.bytes
	way      way   // of the present attempt

	takenBy sync.Map // the topics that have the letter, if it has several targets. They do not get it again
}

// letterCopy hears what became of a letter at one of several targets.
type letterCopy struct {
	all     Confirmer
	takenBy *sync.Map
	topic   meta.PartitionKey // with partition 0
}

func (c letterCopy) taken() bool {
	_, ok := c.takenBy.Load(c.topic)
	return ok
}

// Confirmed is called by the target's pipe.
func (c letterCopy) Confirmed(tags []uint64, err error) {
	if err == nil {
		c.takenBy.Store(c.topic, nil)
	}
	c.all.Confirmed(tags, err)
}

// Confirmed settles the message. If a target has refused it, it is tried again when the queue's strategy is at-least-once. A message
// that is forwarded is tried until it is taken, and becomes a dead letter if that can never be.
func (c *letterConfirmer) Confirmed(_ []uint64, err error) {
	c.l.letters.bytes.Add(-c.size)
	switch {
	case c.way == toTarget && err == nil:
		c.l.s.forwarded.Add(1)
	case c.way == toTarget:
		if errors.Is(err, errNoTarget) || errors.Is(err, errTooLarge) {
			c.way = toExchange
			c.takenBy.Clear() // its dead letter is another message
		}
		c.again()
		return
	case err == nil:
		c.l.s.deadLetters.stored.Add(1)
	case c.limits.exact:
		if errors.Is(err, errTooLarge) && !c.l.letters.warned.Swap(true) {
			c.l.s.log.Warn("A dead letter waits because it is too large: raise max.message.bytes of the dead-letter queue's topic",
				"queue", c.l.queue, "offset", c.delivery.Offset, "bytes", c.size)
		}
		c.again()
		return
	default:
		c.l.s.deadLetters.dropped.Add(1)
	}
	c.settle()
}

func (c *letterConfirmer) again() {
	time.AfterFunc(letterRetry, func() {
		c.l.s.wg.Go(func() {
			if limits := c.l.tending.limits.Load(); limits != nil { // they may have changed
				c.l.publishLetter(limits, c)
			}
		})
	})
}

func (c *letterConfirmer) settle() {
	b, n := &c.l.letters, c.delivery.Number
	b.mu.Lock()
	defer b.mu.Unlock()
	if last := len(b.done) - 1; last >= 0 && b.done[last].Last+1 == n {
		b.done[last].Last = n
	} else {
		b.done = append(b.done, ledger.Range{First: n, Last: n})
	}
	if !b.logging {
		b.logging = true
		c.l.s.wg.Go(c.l.settleLetters)
	}
}

// settleLetters logs which dead messages are settled, until none is left.
func (l *lead) settleLetters() {
	b := &l.letters
	for {
		b.mu.Lock()
		done := b.done
		b.done = nil
		if len(done) == 0 || l.ctx.Err() != nil {
			b.logging = false
			b.mu.Unlock()
			return
		}
		b.mu.Unlock()
		var count int64
		var commands []ledger.Command
		for some := range slices.Chunk(done, ledger.MaxRanges) {
			commands = append(commands, ledger.Command{Kind: ledger.Settle, Ranges: some})
		}
		for _, r := range done {
			count += int64(r.Last - r.First + 1)
		}
		if l.propose(&proposal{commands: commands}) != nil {
			b.mu.Lock()
			b.done = append(done, b.done...)
			b.mu.Unlock()
			if l.s.sleep(letterRetry) != nil {
				return
			}
			continue
		}
		b.inHand.Add(-count)
		l.plan(0) // there may be more
	}
}
