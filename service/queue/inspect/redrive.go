package inspect

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/deadletter"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/producer"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/rules"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Redrive is a request to move dead-lettered messages back to the queues that they came from.
type Redrive struct {
	VHost, Queue string
	Selection    Selection
	Count        int64  // the maximum number of messages; 0 for all
	To           string // if set, the queue or stream that gets all messages
	DryRun       bool
	Cursor       string // from the previous result
	// MayWrite reports whether the client may publish to a queue. It may be called after Redrive has returned.
	MayWrite func(queue string) bool
	// RocketMQ, if it is set, returns the record of a RocketMQ message without its retries, and nil for any other
	// message. retried reports whether a consumer group has failed to process the message.
	RocketMQ func(properties []byte) (fresh *message.Kafka, retried bool)
}

// Redrive moves the selected messages that are waiting in a queue, oldest first in each partition. A message is removed
// only after its target has confirmed it. Messages that are in flight when ctx ends are still removed once they are
// confirmed.
func (s *Inspector) Redrive(ctx context.Context, o Redrive) (api.RedriveResult, error) {
	t, err := s.checkRedrive(&o)
	if err != nil {
		return api.RedriveResult{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	m := &mover{s: s, o: o, topic: t, id: rand.Uint64() | 1, began: time.Now(), refusing: map[string]bool{}}
	m.done = api.RedriveResult{Targets: map[string]int64{}, Left: []api.Left{}}
	over := make(chan error, 1)
	s.Go(func() { over <- m.run(ctx) })
	select {
	case err = <-over:
	case <-ctx.Done():
		err = refusal.Errorf(refusal.Unavailable,
			"queue '%s' or a target has no leader, or no room on its disk; the move ends with the messages that are on their way", o.Queue)
	case <-s.Ctx.Done():
		err = host.ErrStopping
	}
	if err == nil {
		return m.done, nil
	}
	err = rpc.Explain(err, o.Queue)
	if moved := m.moved.Load(); moved > 0 {
		err = refusal.Errorf(refusal.Unavailable, "%v (after moving %s)", err, humanize.Plural(moved, "message"))
	}
	return api.RedriveResult{}, err
}

// checkRedrive checks a request, and returns the dead-letter queue.
func (s *Inspector) checkRedrive(o *Redrive) (*meta.Topic, error) {
	t, err := topology.Lookup(s.Node.Image(), o.VHost, o.Queue, "")
	if err != nil {
		return nil, err
	}
	if !t.HasLedger() {
		return nil, refusal.Errorf(refusal.Invalid, "'%s' is a stream: its messages cannot be taken out", o.Queue)
	}
	if err := refusal.IfMirrored(t); err != nil && !o.DryRun {
		return nil, err
	}
	if o.To != "" {
		to := s.Node.Image().Queue(o.VHost, o.To)
		if to == nil {
			return nil, refusal.NoQueue(o.VHost, o.To)
		}
		if to.ID == t.ID {
			return nil, refusal.Errorf(refusal.Invalid, "the messages are in '%s' already", o.To)
		}
	}
	_, err = o.Selection.compile()
	return t, err
}

// mover runs one Redrive on one goroutine. Other goroutines may read only the field `moved`.
type mover struct {
	s     *Inspector
	o     Redrive
	topic *meta.Topic
	id    uint64
	began time.Time

	// refusing holds the targets that have refused a message. They get no further messages, so that the order is kept.
	refusing map[string]bool
	// backlogs has the ready messages of the targets with a length limit, including those that this step sends.
	backlogs map[meta.TopicID]int64
	done     api.RedriveResult
	moved    atomic.Int64
}

// remaining returns how many messages may still be moved.
func (m *mover) remaining() int64 {
	if m.o.Count == 0 {
		return math.MaxInt64
	}
	return m.o.Count - m.done.Moved
}

func (m *mover) run(ctx context.Context) error {
	c, err := m.s.cursorOf(ctx, m.topic, m.o.Cursor, false)
	if err != nil {
		return err
	}
	for i := range c {
		if !c[i].left() {
			continue
		}
		if err := m.partition(ctx, meta.PartitionKey{Topic: m.topic.ID, Partition: int32(i)}, &c[i]); err != nil ||
			m.remaining() == 0 {
			return err
		}
		if m.timeIsUp() {
			break
		}
	}
	m.done.Cursor = c.text(m.topic)
	return nil
}

func (m *mover) timeIsUp() bool { return time.Since(m.began) >= m.s.time }

// partition moves the messages of one partition. It runs at least one step, and continues until no message is left or
// the time is up.
func (m *mover) partition(ctx context.Context, key meta.PartitionKey, todo *span) error {
	q := scanRequest{Selection: m.o.Selection, Below: todo.below, Waiting: true}
	if !m.o.DryRun {
		q.Mover, q.Body = m.id, -1
		defer m.renewClaim(key, true)
	}
	for {
		q.From, q.Limit = todo.from, scanMessages
		a, err := m.s.runStep(ctx, key, stepRequest{Scan: &q})
		if err != nil {
			return err
		}
		if err := m.step(key, a.Scan.Found); err != nil {
			return err
		}
		if todo.from = a.Scan.Next; !todo.left() || m.remaining() == 0 || m.timeIsUp() || ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// renewClaim renews this mover's reservation of a partition, or releases it if `last` is set. If the request is lost,
// the reservation expires.
func (m *mover) renewClaim(key meta.PartitionKey, last bool) {
	ctx, cancel := context.WithTimeout(m.s.Ctx, time.Second)
	defer cancel()
	_, _ = m.s.runStep(ctx, key, stepRequest{Drop: &dropRequest{Mover: m.id, Last: last}})
}

// moving is a message that is being moved to its target.
type moving struct {
	offset  int64
	target  string
	topic   *meta.Topic
	key     []byte // the record key in the target
	message message.Message
}

// step moves the messages that one scan has found, and counts the messages that cannot be moved.
func (m *mover) step(key meta.PartitionKey, found []Found) error {
	if m.backlogs == nil || !m.o.DryRun { // Consumers may have made room, but a dry run sends nothing.
		m.backlogs = map[meta.TopicID]int64{}
	}
	allowed := map[string]bool{} // cached only for one step, because permissions can be revoked
	mayWrite := func(name string) bool {
		if _, asked := allowed[name]; !asked {
			allowed[name] = m.o.MayWrite(name)
		}
		return allowed[name]
	}
	for len(found) > 0 && m.remaining() > 0 {
		var list []moving
		for ; len(found) > 0 && int64(len(list)) < m.remaining(); found = found[1:] {
			letter, reason := m.resolveTarget(&found[0], mayWrite)
			if reason != "" {
				m.done.Leave(api.Left{Target: letter.target, Reason: reason, Count: 1})
			} else {
				list = append(list, letter)
			}
		}
		if m.o.DryRun {
			m.count(list)
		} else if err := m.move(key, list); err != nil {
			return err
		}
	}
	return nil
}

func (m *mover) count(list []moving) {
	for i := range list {
		m.done.Moved++
		m.done.Targets[list[i].target]++
	}
}

// resolveTarget returns the target of a message, or the reason why the message cannot be moved.
func (m *mover) resolveTarget(f *Found, mayWrite func(string) bool) (letter moving, reason string) {
	revived, origin, err := deadletter.Revive(&message.Message{
		Exchange: string(f.Exchange), RoutingKey: string(f.RoutingKey), Properties: f.Properties, Body: f.Body,
		Sections: f.Sections, Letter: f.Letter,
	})
	letter = moving{offset: f.Offset, target: m.o.To, message: revived}
	if letter.target == "" && origin != topology.Name(m.topic) {
		letter.target = origin
	}
	toGroup := origin == "" && m.reviveRocketMQ(f, &letter)
	if err != nil || letter.target == "" {
		return letter, api.LeftNoOrigin
	}
	if toGroup && mayWrite(letter.target) {
		if m.o.DryRun {
			return letter, ""
		}
		m.ensureRetryTopic(letter.target)
	}
	img := m.s.Node.Image()
	letter.topic = img.Queue(m.o.VHost, letter.target)
	switch {
	case !mayWrite(letter.target):
		return letter, api.LeftForbidden
	case letter.topic == nil:
		return letter, api.LeftNoQueue
	case m.refusing[letter.target]:
		return letter, api.LeftRefused
	}
	if strings.HasPrefix(origin, rocketmq.HalfPrefix) {
		if reason := m.reviveHalf(origin, &letter, mayWrite); reason != "" {
			return letter, reason
		}
	}
	if letter.topic.Queue.Half() {
		half, err := producer.CheckHalf(&letter.message)
		if err != nil {
			return letter, api.LeftRefused
		}
		letter.message = *half
	}
	letter.key = f.Key
	if origin != "" {
		letter.key = formerKey(img, m.o.VHost, origin, &revived)
	}

	// Sending applies the target's rules too. Here they let a dry run predict the result.
	target := router.Target{Topic: letter.topic, Keyed: letter.key != nil}
	switch err := m.s.producers.Check(m.s.Ctx, &target, &letter.message, rules.SkipSchemas); {
	case errors.Is(err, rules.ErrNoKey):
		return letter, api.LeftNoKey
	case err != nil:
		return letter, api.LeftRefused
	}
	if !m.takeRoom(img, &letter) {
		m.refusing[letter.target] = true
		return letter, api.LeftRefused
	}
	return letter, ""
}

// takeRoom reports whether a message fits into its target without having it drop an older one, and counts it.
// Any partition may get all messages, so the fullest decides. The size of the backlog is estimated from this message.
func (m *mover) takeRoom(img *meta.Image, letter *moving) bool {
	t := letter.topic
	if !t.HasLedger() {
		return true
	}
	limits := options.ForQueue(img, t.ID)
	if limits.RejectPublish || limits.DeadLetters || (limits.MaxLength < 0 && limits.MaxBytes < 0) {
		return true
	}
	backlog, known := m.backlogs[t.ID]
	if !known {
		ctx, cancel := context.WithTimeout(m.s.Ctx, lookupTimeout)
		defer cancel()
		if m.s.rpc.EachLedger(ctx, t, func(st rpc.Status) { backlog = max(backlog, st.Ready) }, rpc.OpStatus) != nil {
			return false
		}
	}

	backlog++
	m.backlogs[t.ID] = backlog
	return (limits.MaxLength < 0 || backlog <= limits.MaxLength) &&
		(limits.MaxBytes < 0 || backlog*int64(len(letter.message.Body)) <= limits.MaxBytes)
}

// formerKey returns the record key that a message had in its original queue. The dead-lettered record has the key from
// the dead-letter queue's binding instead.
func formerKey(img *meta.Image, vhost, origin string, m *message.Message) []byte {
	if key, ok := message.HeaderText(m.Properties, message.HeaderKey); ok && m.Exchange == "" {
		return []byte(key)
	}
	to, _ := router.RouteLetter(img, vhost, m, nil) // without a route, the message has no key
	for _, t := range to {
		if target := topology.NameIn(vhost, t.Topic); t.Keyed &&
			(target == origin || options.DerivedName(options.DelayPrefix, target) == origin) {
			return []byte(t.Key)
		}
	}
	return nil
}

// moveConfirmer collects the outcomes of one step's messages. A message's tag is its index in errs.
type moveConfirmer struct {
	errs []error
	left atomic.Int64
	all  chan struct{} // closed when all outcomes have arrived
}

// Confirmed is called by the producers of the targets.
func (o *moveConfirmer) Confirmed(tags []uint64, err error) {
	for _, tag := range tags {
		o.errs[tag] = err
	}
	if len(tags) > 0 && o.left.Add(-int64(len(tags))) == 0 {
		close(o.all)
	}
}

// move publishes messages to their targets, and removes the confirmed messages from the dead-letter queue. It waits
// without a timeout: the producer keeps retrying until a target has a leader again, and a message that is stored late
// must still be removed.
func (m *mover) move(key meta.PartitionKey, list []moving) error {
	if len(list) == 0 {
		return nil
	}
	heard := &moveConfirmer{errs: make([]error, len(list)), all: make(chan struct{})}
	heard.left.Store(int64(len(list)))
	for i := range list {
		l := &list[i]
		m.s.producers.Send([]router.Target{{Topic: l.topic, Key: string(l.key), Keyed: l.key != nil}}, &l.message,
			heard, uint64(i))
	}
	renew := time.NewTicker(claimTime / 3)
	defer renew.Stop()
	for waits := true; waits; {
		select {
		case <-heard.all:
			waits = false
		case <-renew.C:
			m.renewClaim(key, false)
		case <-m.s.Ctx.Done():
			return host.ErrStopping
		}
	}
	drop := dropRequest{Mover: m.id}
	for i, l := range list {
		switch {
		// The producer also confirms messages whose target queue was deleted, so check for that first.
		case m.s.Node.Image().TopicByID(l.topic.ID) == nil:
			m.done.Leave(api.Left{Target: l.target, Reason: api.LeftNoQueue, Count: 1})
		case heard.errs[i] != nil:
			m.refusing[l.target] = true
			m.done.Leave(api.Left{Target: l.target, Reason: api.LeftRefused, Count: 1})
		default:
			m.count(list[i : i+1])
			drop.Offsets = append(drop.Offsets, l.offset)
		}
	}
	m.moved.Store(m.done.Moved)
	m.s.Totals.Redriven.Add(int64(len(drop.Offsets)))
	a, err := m.s.runStep(m.s.Ctx, key, stepRequest{Drop: &drop})
	m.done.Doubled += int64(len(drop.Offsets)) - a.Dropped
	return err
}
