package kafka

// ShareFetch (key 78, versions 1 to 2)
//
// A share consumer acknowledges records and acquires more from the partitions of its share session. The response
// contains whole batches, sent with sendfile, and lists the acquired offsets in them. It is sent once the acquisition
// is committed.
//
// Deviations from Kafka: MinBytes is ignored. A client over its quota still gets its records, which are already locked
// for it, and is throttled afterwards. In record_limit mode, a fetch returns empty if records are ready for the member
// on another broker. A fetch also returns early if the limit of locks stops it soon after a delivery.

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/queue/share"
)

const (
	// openTime limits the time that a fetch takes to open its partitions.
	openTime = 3 * time.Second
	// opensAtOnce limits the partitions that a fetch opens concurrently.
	opensAtOnce = 16
	// errorWait is how long a fetch still waits for records when it has a non-urgent error to report. Without the wait,
	// a client would spin on a persistent error.
	errorWait = 500 * time.Millisecond
	// minLockWait is the shortest wait of a fetch at the limit of locks.
	minLockWait = 2 * time.Millisecond
	// recordLimitMode is the ShareAcquireMode in which MaxRecords is a strict limit, even within a batch (KIP-1206).
	recordLimitMode = 1
)

// shareFetchCall is the state of one ShareFetch request.
type shareFetchCall struct {
	shareCall
	k        *conn
	wanted   []*sharePart // the partitions to acquire from, in order
	limits   share.Limits
	deadline time.Time
}

func (k *conn) serveShareFetch(r *request) error {
	req := &kmsg.ShareFetchRequest{Version: r.header.Version}
	if err := protocol.CheckRequest(req, r.body); err != nil {
		return err
	}
	if err := req.ReadFrom(r.body); err != nil {
		return fmt.Errorf("%w: %w", protocol.ErrMalformed, err)
	}
	if req.GroupID != nil {
		req.GroupID = new(r.space.Name(*req.GroupID))
	}
	c := &shareFetchCall{shareCall: newShareCall(k.s, &r.requestContext, req.IsRenewAck), k: k}
	defer func() {
		for _, p := range c.parts {
			p.delivery.Release()
		}
	}()
	began := time.Now()
	err := c.begin(req, r.start)
	k.finish(r, true) // release the frame, so that a long poll does not hold it
	work := time.Since(began)
	if err == nil {
		work += c.poll()
		c.await()
	}
	c.send(r, err, work)
	return nil
}

// begin finds the session and its partitions, and starts applying the acknowledgements.
func (c *shareFetchCall) begin(req *kmsg.ShareFetchRequest, start time.Time) error {
	key, err := c.admit(req.GroupID, req.MemberID)
	if err != nil {
		return err
	}
	var add, forget []meta.PartitionKey
	acks := false
	for _, t := range req.Topics {
		for _, rp := range t.Partitions {
			p := c.part(meta.PartitionKey{Topic: t.TopicID, Partition: rp.Partition})
			p.include, add = true, append(add, p.key)
			for _, b := range rp.AcknowledgementBatches {
				p.acks, acks = append(p.acks, ackBatch(b)), true
			}
		}
	}
	for _, t := range req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			forget = append(forget, meta.PartitionKey{Topic: t.TopicID, Partition: p})
		}
	}
	switch {
	case req.ShareAcquireMode < 0 || req.ShareAcquireMode > recordLimitMode:
		err = apiError(protocol.InvalidRequest, "The acquire mode is not known.")
	case req.IsRenewAck && (req.MaxBytes != 0 || req.MinBytes != 0 || req.MaxRecords != 0 || req.MaxWaitMillis != 0):
		err = apiError(protocol.InvalidRequest, "A ShareFetch that renews locks must set its limits and its wait to 0.")
	case len(c.parts) > maxSharePartitions:
		err = apiError(protocol.InvalidRequest, fmt.Sprintf("A ShareFetch may name at most %d partitions.", maxSharePartitions))
	case req.ShareSessionEpoch != initialEpoch:
		c.session, err = c.s.shareSessions.use(key, req.ShareSessionEpoch)
	case acks:
		err = apiError(protocol.InvalidRequest, "A request that opens a share session must not contain acknowledgements.")
	default:
		c.session, err = c.s.shareSessions.open(c.k, &c.group, key)
	}
	if err != nil {
		return err
	}
	if req.ShareSessionEpoch == finalEpoch {
		c.final = true
		c.acknowledge()
		return nil
	}
	keys, ok := c.s.shareSessions.update(c.session, add, forget)
	if !ok {
		return apiError(protocol.InvalidRequest, fmt.Sprintf("A share session may have at most %d partitions.", maxSharePartitions))
	}
	if req.ShareAcquireMode == recordLimitMode {
		c.session.Announce(key.member, keys)
	}
	c.acknowledge()
	c.limits = share.Limits{
		Records: int64(req.MaxRecords), Strict: req.ShareAcquireMode == recordLimitMode,
		Bytes: min(int(req.MaxBytes), c.s.config().FetchMaxBytes()), MinOne: true,
	}
	if c.limits.Records <= 0 || c.limits.Bytes <= 0 {
		return nil
	}
	c.limits.Bytes = c.r.client.FetchBytesFor(c.r.clientID, c.limits.Bytes)
	c.deadline = start.Add(min(time.Duration(max(req.MaxWaitMillis, 0))*time.Millisecond, maxFetchWait))
	for _, key := range keys {
		c.wanted = append(c.wanted, c.part(key))
	}
	return nil
}

// poll acquires records. If none are available, it waits until the deadline. It returns the time spent working rather
// than waiting, for the request quota.
func (c *shareFetchCall) poll() (work time.Duration) {
	w := waiter{deadline: c.deadline}
	defer w.stop()
	var elsewhere <-chan struct{} // closed when the member could acquire a record at another broker
	for len(c.wanted) > 0 && c.r.ctx.Err() == nil {
		c.open()
		began := time.Now()
		w.reset()
		answer := c.acquire(&w)
		work += time.Since(began)
		if answer || !time.Now().Before(w.deadline) || c.k.stopping() || isClosed(elsewhere) {
			break
		}
		if c.limits.Strict && elsewhere == nil {
			var stop func()
			elsewhere, stop = c.session.ReadyElsewhere(time.Until(w.deadline))
			defer stop()
		}
		w.add(elsewhere)
		w.wait(c.r.ctx, c.k.stop)
	}
	if c.limits.Strict && c.visited() {
		c.session.Visited()
	}
	return work
}

// visited reports whether the fetch either acquired records, or checked all its partitions without an error and found
// no record ready.
func (c *shareFetchCall) visited() bool {
	failed := false
	for _, p := range c.wanted {
		if p.delivery.Records > 0 {
			return true
		}
		failed = failed || p.err != nil
	}
	return len(c.wanted) > 0 && !failed
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// open checks the partitions, and opens those that are new to the session or have had a leader change. It checks ACLs
// on every call, because they can change during the wait.
func (c *shareFetchCall) open() {
	img := c.s.image()
	var closed []*sharePart
	for _, p := range c.wanted {
		if p.err == nil {
			p.err = c.openLog(img, p)
		}
		if p.err == nil && !c.session.Opened(p.key) {
			closed = append(closed, p)
		}
	}
	if len(closed) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(c.r.waitCtx, cmp.Or(c.s.shareTimeout, openTime))
	defer cancel()
	var g errgroup.Group
	g.SetLimit(opensAtOnce)
	for _, p := range closed {
		g.Go(func() error {
			p.err = p.log.Prepare(ctx)
			return nil
		})
	}
	_ = g.Wait() // errors are stored in p.err
}

// acquire tries each partition once, until the limits are reached. It reports whether to respond immediately.
func (c *shareFetchCall) acquire(w *waiter) (answer bool) {
	left := c.limits
	for _, p := range c.wanted {
		if p.err == nil && left.Records > 0 && left.Bytes > 0 {
			c.acquireFrom(p, left)
		}
		switch d := &p.delivery; {
		case d.Records > 0:
			answer, left.MinOne = true, false
			left.Records -= d.Records
			left.Bytes -= d.Bytes
			c.session.delivered.Store(new(time.Now()))
		case p.err == nil:
			w.add(d.Changed[0])
			w.add(d.Changed[1])

			// A client that prefetches sends its acknowledgements only after this response, so the fetch may be
			// waiting for them. The waits double, so that a slow consumer does not spin.
			if last := c.session.delivered.Load(); d.AtLockLimit && last != nil {
				w.shorten(max(time.Since(*last), minLockWait))
			}
		case shareCode(p.err) == protocol.NotLeaderOrFollower && c.ledElsewhere(p.key):
			answer = true
		default:
			w.shorten(errorWait)
		}
	}
	return answer
}

// acquireFrom acquires records from one partition. It reopens the partition if the group's state there was just closed.
func (c *shareFetchCall) acquireFrom(p *sharePart, limits share.Limits) {
	if p.delivery, p.err = p.log.Acquire(limits); !errors.Is(p.err, share.ErrNotOpen) {
		return
	}
	ctx, cancel := context.WithTimeout(c.r.waitCtx, cmp.Or(c.s.shareTimeout, openTime))
	defer cancel()
	if p.err = p.log.Prepare(ctx); p.err == nil {
		p.delivery, p.err = p.log.Acquire(limits)
	}
}

// ledElsewhere reports whether another broker is known to lead a partition.
func (c *shareFetchCall) ledElsewhere(key meta.PartitionKey) bool {
	l, ok := c.s.node.Leader(key.Topic, key.Partition)
	return ok && l.Node != c.s.node.Self()
}

// await waits until the acquisitions and acknowledgements are committed. Records whose acquisition is not committed are
// not sent.
func (c *shareFetchCall) await() {
	ctx, cancel := context.WithTimeout(c.r.ctx, cmp.Or(c.s.shareTimeout, shareCommitTime))
	defer cancel()
	for _, p := range c.wanted {
		if p.delivery.Records == 0 {
			continue
		}
		if p.err = p.delivery.Wait(ctx); p.err != nil {
			p.delivery.Release()
			p.delivery = share.Delivery{}
		}
	}
	c.finish(ctx)
}

// send encodes and sends the response:
//
//	throttle ms int32, error int16, message, lock ms int32, topics: id
//	  partitions: index int32, error int16, message, the same two for the acknowledgements, leader: id, epoch int32,
//	    records, acquired: first, last int64, deliveries int16
//	endpoints: id int32, host, port int32, rack
func (c *shareFetchCall) send(r *request, refused error, work time.Duration) {
	k, bytes, lock := c.k, 0, int32(0)
	var included []*sharePart
	if refused == nil {
		included = slices.DeleteFunc(slices.Clone(c.parts), func(p *sharePart) bool { return !p.include && p.err == nil && p.delivery.Records == 0 })
		lock = c.lockMillis()
	}
	for _, p := range included {
		bytes += p.delivery.Bytes
		r.client.CountFetched(int(p.delivery.Records), p.delivery.Bytes)
	}
	r.throttle = r.client.ChargeAcquiredFor(r.clientID, bytes)
	c.s.m.throttled(throttleFetch, r.throttle)
	throttle := k.throttled(r, work)
	k.mute(throttle)

	e := encoder{b: k.out, flex: true}
	k.out = nil
	at := len(e.b)
	e.i32(0)
	e.i32(r.header.CorrelationID)
	e.tags()
	e.i32(throttleMillis(throttle))
	c.appendError(&e, refused)
	e.i32(lock)
	var pieces []piece
	topics := byTopic(included)
	e.array(len(topics))
	for _, parts := range topics {
		e.b = append(e.b, parts[0].key.Topic[:]...)
		e.array(len(parts))
		for _, p := range parts {
			pieces = c.appendPartition(&e, p, pieces)
		}
		e.tags()
	}
	e.endpointList(c.hints.brokers)
	e.tags()
	binary.BigEndian.PutUint32(e.b[at:], uint32(len(e.b)-at-protocol.FrameLenSize+bytes))
	k.countSent(len(e.b) - at + bytes)
	k.sendPieces(e.b, pieces)
}

func (c *shareFetchCall) appendError(e *encoder, err error) int16 {
	code, message := c.explain(err)
	e.i16(code)
	e.nullableString(message)
	return code
}

func (c *shareFetchCall) appendPartition(e *encoder, p *sharePart, pieces []piece) []piece {
	if shareCode(p.err) == protocol.RequestTimedOut { // Java's consumer throws an exception on a timeout
		p.err = share.ErrNotLeader
	}
	e.i32(p.key.Partition)
	code := c.appendError(e, p.err)
	node, epoch := c.leader(p.key, code, c.appendError(e, p.ackErr))
	e.i32(node)
	e.i32(epoch)
	e.tags()
	d := &p.delivery
	e.bytesLen(d.Bytes)
	if d.Bytes > 0 {
		pieces = append(pieces, piece{upTo: len(e.b), ranges: d.Batches})
		c.s.countFetched(&fetchPart{id: p.key.Topic, partition: p.key.Partition}, d.Bytes)
	}
	e.array(len(d.Acquired))
	for _, a := range d.Acquired {
		e.i64(a.First)
		e.i64(a.Last)
		e.i16(a.Deliveries)
		e.tags()
	}
	e.tags()
	return pieces
}
