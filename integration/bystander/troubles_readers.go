package bystander

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// A backlog says how many slow readers a broker of 256 MiB gets, and which messages wait for each of them. Together,
// they exceed the broker's memory for deliveries.
type backlog struct{ readers, messages, sizeBytes int }

// backlogs lists the choices by the kind of destination. A queue stores the messages of each reader separately, so it
// has fewer of them.
var backlogs = map[kind][]backlog{
	topic: {{35, 2, 900_000}, {10, 2, largestBytes}, {100, 100, 10_000}},
	queue: {{36, 1, 900_000}, {9, 1, largestBytes}},
}

// slowReaders has consumers with a backlog that an obstacle holds back. When they resume, they must still be connected,
// and must get all messages.
func slowReaders(k kind, o obstacle) planner {
	return func(s *Scenario, name string, protocols []Protocol) plan {
		b := backlogs[k][s.choose(len(backlogs[k]))]
		b.readers = s.scaled(b.readers)

		// A single replica makes the backlog cheap to write. Its broker may or may not be the gateway.
		d := destination{
			name: name, kind: k, replicas: []broker{broker(s.choose(2))}, hasPort: slices.Contains(protocols, ZeroMQ),
		}
		if o == notAcknowledging {
			// A few consumers have used up their prefetch, while many partitions have a message for them.
			d.partitions = b.readers
			b.readers, b.messages = 3, b.readers/3+1
		}
		from := s.plan(d)

		return plan{begin: func(c *clients) (ending, error) {
			c.protected, c.obstacle = true, o
			s.options.Logf("%s: %d readers with %d × %d bytes each", name, b.readers, b.messages, b.sizeBytes)
			return c.holdBack(from, protocols, b)
		}}
	}
}

func (c *clients) holdBack(from *destination, protocols []Protocol, b backlog) (ending, error) {
	receivers, err := c.subscribe(from, protocols, b)
	if err != nil {
		return ending{}, err
	}

	// Each reader of a topic must get all messages, whereas the readers of a queue share them.
	count := b.messages
	if from.kind == queue {
		count *= b.readers
	}
	var inboxes []*inbox
	for _, receive := range receivers {
		if from.kind == topic || len(inboxes) == 0 {
			inboxes = append(inboxes, newInbox(int(from.written), count))
		}
		in := inboxes[len(inboxes)-1]
		c.run(func() error { return c.readSlowly(receive, b.sizeBytes, in) })
	}

	if err := c.fill(from, count, b.sizeBytes); err != nil {
		return ending{}, err
	}
	return ending{check: func() error { return c.resume(inboxes) }}, settle(c.ctx, &c.traffic)
}

// subscribe gives each reader its own connection, except that one closed window holds back all of them.
func (c *clients) subscribe(from *destination, protocols []Protocol, b backlog) ([]receiveFunc, error) {
	connect := c.connect
	if c.obstacle == closedWindow {
		shared, err := c.connect(AMQP10)
		connect = func(Protocol) (connection, error) { return shared, err }
	}
	prefetch := b.messages
	if c.obstacle == notAcknowledging {
		prefetch = 1
	}

	receivers := make([]receiveFunc, b.readers)
	return receivers, each(b.readers, func(i int) error {
		conn, err := connect(protocols[i%len(protocols)])
		if err == nil {
			receivers[i], err = conn.receiver(from, prefetch)
		}
		return err
	})
}

func (c *clients) readSlowly(receive receiveFunc, sizeBytes int, in *inbox) error {
	delayed := func() ([]byte, func() error, error) {
		body, acknowledge, err := receive()
		if err == nil {
			err = c.awaitResume()
		}
		return body, acknowledge, err
	}
	for {
		id, err := receiveChecked(delayed, sizeBytes)
		if err != nil {
			return err
		}
		in.add(id)
	}
}

// resume removes the obstacle, and waits for all messages.
func (c *clients) resume(inboxes []*inbox) error {
	close(c.resumed)
	return harness.Until(c.ctx, 20*time.Millisecond, "wait for the backlog", func() error {
		missing := 0
		for _, in := range inboxes {
			missing += in.missing()
		}
		if missing > 0 {
			return fmt.Errorf("the readers have resumed, but still lack %d messages", missing)
		}
		return nil
	})
}

// An inbox knows which messages have not arrived yet. It is safe for concurrent use.
type inbox struct {
	mu       sync.Mutex
	expected map[int]bool
}

func newInbox(firstID, count int) *inbox {
	in := &inbox{expected: map[int]bool{}}
	for i := range count {
		in.expected[firstID+i] = true
	}
	return in
}

func (in *inbox) add(id int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	delete(in.expected, id)
}

func (in *inbox) missing() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.expected)
}
