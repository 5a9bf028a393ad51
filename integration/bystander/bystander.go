package bystander

import (
	"fmt"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// A workload is the size of a bystander's messages, and how many of them it keeps in flight.
type workload struct {
	name              string
	sizeBytes, window int
}

var workloads = []workload{{"small", 1 << 10, 200}, {"large", 1 << 20, 3}}

// A bystander is a well-behaved producer and consumer with a destination of their own. A message is in flight until it
// is both acknowledged and read, so the destination has no backlog.
type bystander struct {
	workload
	*clients
	protocol           Protocol
	destination        *destination
	producer, consumer connection
	slots              chan struct{} // has an element for each message in flight

	mu        sync.Mutex // guards the fields below
	inFlight  map[int]*flight
	sent      int
	completed int
	goal      int           // the producer does not rest before it has sent so many messages
	stopped   bool          // the producer sends nothing more
	longest   time.Duration // the longest flight that has ended since the last sample
}

// A flight is the state of a message in flight.
type flight struct {
	sent               time.Time
	acknowledged, read bool
}

// planBystander chooses the destination of a bystander.
func (s *Scenario) planBystander(p Protocol, w workload) *bystander {
	name := fmt.Sprintf("bystander-%s-%s", p, w.name)

	// The leaders are spread, so that messages pass between all brokers.
	leader := broker(len(s.bystanders) % 3)
	d := destination{name: name, replicas: []broker{leader, (leader + 1) % 3, (leader + 2) % 3}, hasPort: p == ZeroMQ}
	if !p.hasQueues() || s.choose(3) == 2 {
		d.kind = topic
	}
	if p == Kafka {
		d.partitions = 3
	}

	b := &bystander{
		workload: w, clients: s.newClients(s.ctx, name), protocol: p, destination: s.plan(d),
		slots: make(chan struct{}, w.window), inFlight: map[int]*flight{},
	}
	b.protected = true
	return b
}

func (b *bystander) start() (err error) {
	if b.consumer, err = b.connect(b.protocol); err != nil {
		return err
	}
	receive, err := b.consumer.receiver(b.destination, b.window)
	if err != nil {
		return err
	}
	if b.producer, err = b.connect(b.protocol); err != nil {
		return err
	}
	send, err := b.producer.sender(b.destination)
	if err != nil {
		return err
	}

	outcomes := make(chan func() error, b.window)
	b.run(func() error { return b.consume(receive) })
	b.run(func() error { return b.produce(send, outcomes) })
	b.run(func() error { return b.collect(outcomes) })
	return nil
}

func (b *bystander) produce(send sendFunc, outcomes chan<- func() error) error {
	defer close(outcomes)
	for id := 0; ; id++ {
		if id > 0 && id%b.window == 0 {
			b.rest()
		}
		select {
		case b.slots <- struct{}{}:
		case <-b.ctx.Done():
			return nil
		}
		if !b.depart(id) {
			return nil
		}

		outcome, err := send(newMessage(id, b.sizeBytes))
		if err != nil {
			return fmt.Errorf("send message %d: %w", id, err)
		}
		outcomes <- outcome
	}
}

// rest waits between two bursts of messages, unless the producer is behind its goal or runs at full speed.
func (b *bystander) rest() {
	for began := time.Now(); time.Since(began) < time.Second && !b.scenario.hurried.Load(); {
		b.mu.Lock()
		behind := b.sent < b.goal
		b.mu.Unlock()
		if behind || retry.Sleep(b.ctx, 20*time.Millisecond) != nil {
			return
		}
	}
}

// depart puts a message in flight. It returns false if the producer is stopped.
func (b *bystander) depart(id int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return false
	}
	b.inFlight[id] = &flight{sent: time.Now()}
	b.sent++
	return true
}

// collect waits for the outcomes. Their order does not matter, because every message must be stored.
func (b *bystander) collect(outcomes <-chan func() error) error {
	id := 0
	for outcome := range outcomes {
		if err := outcome(); err != nil {
			return fmt.Errorf("wait for the outcome of message %d: %w", id, err)
		}
		b.update(id, func(f *flight) { f.acknowledged = true })
		id++
	}
	return nil
}

func (b *bystander) consume(receive receiveFunc) error {
	for {
		id, err := receiveChecked(receive, b.sizeBytes)
		if err != nil {
			return err
		}
		b.update(id, func(f *flight) { f.read = true })
	}
}

// receiveChecked receives and acknowledges a message from newMessage, and returns its ID.
func receiveChecked(receive receiveFunc, sizeBytes int) (id int, err error) {
	body, acknowledge, err := receive()
	if err != nil {
		return 0, fmt.Errorf("receive: %w", err)
	}
	if id, err = checkMessage(body, sizeBytes); err != nil {
		return 0, err
	}
	return id, acknowledge()
}

// update changes the state of a message, and ends its flight if it is complete.
func (b *bystander) update(id int, change func(*flight)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f := b.inFlight[id]
	if f == nil {
		return // a second delivery, which every protocol permits
	}

	change(f)
	if f.acknowledged && f.read {
		delete(b.inFlight, id)
		b.completed++
		b.longest = max(b.longest, time.Since(f.sent))
		<-b.slots
	}
}
