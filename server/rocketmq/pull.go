package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

const (
	// maxPullBytes limits a response. It has at least one message if there is one.
	maxPullBytes = 1 << 20
	// maxPullWait limits how long a pull waits for messages. Clients ask for 15 or 20 s.
	maxPullWait = time.Minute
	// leaderTime is how long a pull follows leaders beyond its wait. Clients allow 10 s more than they ask for.
	leaderTime = 5 * time.Second
	// minThrottleWait is how long a pull that does not wait for messages waits for its quota.
	minThrottleWait = time.Second
)

// pull is a request for messages.
type pull struct {
	*request
	s         *Server
	group     string
	groupKey  string // the stored name of the group
	partition int64
	read      reader.Request
	until     time.Time // the end of the wait for messages

	// The subscription is in the request if inline is set. Otherwise the request has only its type and version.
	subscription wire.Subscription
	inline       bool

	readTime time.Duration // of the last read
	repaid   func()        // if it is set, it must be called when the messages of the last read are sent
}

// startPull serves PullMessage and LitePullMessage. The offset that a pull carries is committed in the order of the
// connection's requests.
func (s *Server) startPull(r *request) error {
	flags := r.IntOr("sysFlag", 0)
	p := &pull{
		request: r, s: s, group: r.Text("consumerGroup"), partition: r.Int("queueId"), until: time.Now(),
		read: reader.Request{
			Topic: r.Text("topic"), Host: r.conn.gateway, Offset: r.Int("queueOffset"),
			MaxMessages: int(min(max(r.Int("maxMsgNums"), 1), s.settings.MaxPullMessages)),
			MaxBytes:    int(min(r.IntOr("maxMsgBytes", maxPullBytes), maxPullBytes)),
		},
		subscription: wire.Subscription{Type: r.Text("expressionType"), Version: wire.Number(r.IntOr("subVersion", 0))},
		inline:       flags&wire.PullHasSubscription != 0,
	}
	p.groupKey = r.stored(p.group)
	if p.read.MaxBytes <= 0 {
		p.read.MaxBytes = maxPullBytes
	}
	if p.inline {
		p.subscription.Expression = r.Text("subscription")
	}
	if flags&wire.PullWaits != 0 {
		millis := min(max(r.IntOr("suspendTimeoutMillis", 0), 0), maxPullWait.Milliseconds())
		p.until = p.until.Add(time.Duration(millis) * time.Millisecond)
	}
	committed := r.IntOr("commitOffset", -1)
	if err := cmp.Or(r.Err(), checkGroup(p.group), p.permit(r.conn.ctx)); err != nil {
		return err
	}
	r.session = r.session.ForGroup(p.group)
	if _, err := r.currentTopic(r.conn.ctx, p.read.Topic, p.partition); err != nil {
		return err
	}
	if flags&wire.PullHasClassFilter != 0 {
		return refuse(wire.SubscriptionParseFailed, "Balsa does not support filter classes")
	}
	if flags&wire.PullCommits != 0 && committed >= 0 {
		if t, key, err := r.partition(p.read.Topic, p.partition); err == nil {
			committed = s.owed.limit(owedIn(p.groupKey, t, key.Partition), committed)
			s.offsets.Note(p.groupKey, t, key.Partition, committed)
		}
	}
	r.Fields, r.Body = nil, nil
	r.spawn(p.run)
	return nil
}

func (p *pull) permit(ctx context.Context) error {
	return p.session.PermitPull(ctx, p.handler.name, p.group, p.read.Topic)
}

// run reads until there is something to tell the client, or the wait is over.
func (p *pull) run() {
	ctx, cancel := context.WithDeadline(p.conn.ctx, p.until.Add(leaderTime))
	defer cancel()
	err := p.serve(ctx)
	switch {
	case p.conn.ctx.Err() != nil:
		p.respond(nil) // the client repeats the pull on its next connection
	case err != nil:
		p.answer(reply{}, err)
	}
}

func (p *pull) serve(ctx context.Context) error {
	quotaDeadline := time.Now().Add(max(time.Until(p.until), minThrottleWait))
	backoff := retry.Backoff{Min: 2 * time.Millisecond, Max: 200 * time.Millisecond}
	for {
		if pause := p.session.PullPause(); pause > 0 {
			left := max(time.Until(quotaDeadline), 0)
			if retry.Sleep(ctx, min(pause, left)) != nil || pause > left {
				p.send(&reader.Result{Status: reader.NoNews, Next: p.read.Offset, End: p.read.Offset})
				return nil //nolint:nilerr // the pull has been answered
			}
		} else {
			res, sent, err := p.attempt(ctx)
			_, final := errors.AsType[*codedError](translate(err))
			switch {
			case refusal.KindOf(err) == refusal.Throttled: // the next round waits
			case sent || final:
				return err
			case err != nil: // the partition may be changing its leader
				if backoff.Wait(ctx) != nil {
					return err
				}
			case !p.wait(ctx, res.Changed):
				p.send(&res)
				return nil
			}
		}
		// The client may have lost a permission during the wait.
		if err := p.permit(ctx); err != nil {
			return err
		}
	}
}

// wait reports whether the channel was closed before the end of the pull's wait.
func (p *pull) wait(ctx context.Context, changed <-chan struct{}) bool {
	p.s.m.waiting.Inc()
	defer p.s.m.waiting.Dec()
	timer := time.NewTimer(time.Until(p.until))
	defer timer.Stop()
	select {
	case <-changed:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// pullBuffers pools the bodies of responses.
var pullBuffers = sync.Pool{New: func() any { return new([]byte) }}

func putPullBuffer(b []byte) {
	if cap(b) > 0 && cap(b) <= 2*maxPullBytes {
		pullBuffers.Put(&b)
	}
}

// attempt reads once, and sends the response unless the pull should wait for news.
func (p *pull) attempt(ctx context.Context) (res reader.Result, sent bool, err error) {
	select {
	case p.conn.pullSlots <- struct{}{}:
		defer func() { <-p.conn.pullSlots }()
	case <-ctx.Done():
		return res, false, ctx.Err()
	}
	release, err := p.s.o.Gateway.ReservePull(ctx, p.topic(p.read.Topic))
	if err != nil {
		return res, false, err
	}

	buf := *pullBuffers.Get().(*[]byte)
	p.read.Wait = max(time.Until(p.until), 0)
	began := time.Now()
	res, err = p.readOnce(ctx, buf)
	p.readTime = time.Since(began)
	release()

	// A body is in the buffer, or replaces it.
	if len(res.Body) == 0 {
		res.Body = nil
		putPullBuffer(buf)
	}

	switch {
	case err != nil:
		return res, false, err
	case res.Status == reader.TooLarge:
		return res, false, refuse(wire.SystemError,
			"the message at offset %d has more than %d bytes, which RocketMQ clients cannot receive", res.Next,
			wire.MaxBody)
	case res.Status == reader.NotDue:
		return res, false, refuse(wire.SystemError, "the message at offset %d is delayed, and RocketMQ clients read "+
			"the queue %q in order; use a topic, where later messages do not wait", res.Next, p.read.Topic)
	case res.Status == reader.NoNews && p.read.Wait > 0:
		return res, false, nil
	}
	if p.repaid != nil {
		p.repaid()
	}
	p.send(&res)
	return res, true, nil
}

func (p *pull) readOnce(ctx context.Context, buf []byte) (res reader.Result, err error) {
	s, q := p.s, &p.read
	p.repaid = nil
	if p.topic(q.Topic) == nil {
		changed := s.node.Changed()
		if p.awaitsFirstRetry(q.Topic, p.partition) {
			if q.Offset != 0 { // the topic was deleted, and will start at 0 again
				return reader.Result{Status: reader.OutOfRange}, nil
			}
			return reader.Result{Status: reader.NoNews, Changed: changed}, nil
		}
	}
	t, key, err := p.request.partition(q.Topic, p.partition)
	if err != nil {
		return res, err
	}
	q.Key, q.OnlyDue = key, t.HasLedger() && !t.Queue.Forwards() // a forwarding queue is read to see what waits
	if len(q.Topic) > wire.MaxTopic {                            // rule R5
		return res, refuse(wire.SystemError, "RocketMQ clients can read topics whose names have at most %d bytes",
			wire.MaxTopic)
	}
	if q.Filter, err = p.filter(); err != nil {
		return res, err
	}
	read := func(q *reader.Request) (reader.Result, error) {
		res, pause, err := p.session.Pull(ctx, p.handler.name, p.group, q, buf)
		if pause > 0 {
			s.m.throttled.Add(pause.Seconds())
		}
		return res, err
	}
	if res, p.repaid, err = s.owed.read(owedIn(p.groupKey, t, key.Partition), q, read); err != nil || res.Count > 0 {
		return res, err
	}
	return read(q)
}

// filter returns the filter of the pull. A subscription that is older than the pull is never used, because the messages
// that it skips would be lost to the consumer (rule R6).
func (p *pull) filter() (reader.Filter, error) {
	if p.inline {
		return p.s.filterOf(&p.subscription)
	}
	announced, ok := p.s.members.Subscription(p.conn, p.groupKey, p.read.Topic)
	switch {
	case ok && announced.Version >= p.subscription.Version:
		return p.s.filterOf(&announced)
	case p.subscription.Type == wire.ExpressionSQL:
		return reader.Filter{}, refuse(wire.SubscriptionNotLatest, "the broker has not received the subscription yet")
	}
	return reader.Filter{}, nil // clients compare the tags again
}

// filterOf validates a subscription.
func (s *Server) filterOf(sub *wire.Subscription) (reader.Filter, error) {
	f := reader.Filter{SQL: sub.Type == wire.ExpressionSQL, Expression: sub.Expression}
	if !f.SQL && sub.Type != "" && sub.Type != wire.ExpressionTag {
		return f, refuse(wire.SubscriptionParseFailed, "the type of a filter is TAG or SQL92, not %.40q", sub.Type)
	}
	if err := s.logs.CheckFilter(f); err != nil {
		return f, refuse(wire.SubscriptionParseFailed, "the filter is invalid: %v", err)
	}
	return f, nil
}

var pullCodes = [...]wire.Code{
	reader.Found: wire.Success, reader.NoNews: wire.PullNotFound, reader.NoMatch: wire.PullRetryImmediately,
	reader.OutOfRange: wire.PullOffsetMoved,
}

// send writes the response. It writes to the socket itself, so that the messages are not copied again, and so that they
// count against pullsAtOnce until the client has read them.
func (p *pull) send(res *reader.Result) {
	p.s.traffic.Pulled(p.stored(p.read.Topic), p.group, res.Count, len(res.Body), p.readTime)
	if res.Count > 0 {
		p.s.m.pulled.Add(float64(res.Count))
		p.s.queues.CountDelivered(p.read.Key, len(res.Body))
	}
	if !p.IsOneWay() && p.conn.ctx.Err() == nil {
		response := p.Response(pullCodes[res.Status])
		w := response.Begin(make([]byte, 0, 256))
		w.Int("nextBeginOffset", res.Next)
		w.Int("minOffset", res.Start)
		w.Int("maxOffset", res.End)
		w.Int("suggestWhichBrokerId", 0)

		body := res.Body
		res.Body = nil // Only the write may refer to it.
		p.conn.write(w.End(len(body)), body, putPullBuffer)
	}
	p.respond(nil)
}
