package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// Fetch (key 1, versions 4 to 18)
//
// The response is encoded by hand, and the records are ranges of segment files that are sent with sendfile.
//
// Deviation from Kafka: only the leader serves a fetch, whatever its version and replica id, unless
// replica.selector.class enables reading from followers (fetch_follower.go).

// maxFetchWait caps the client's max wait. Later requests on the connection wait behind the fetch. Once they block the
// reader goroutine, it cannot detect a disconnect.
const maxFetchWait = 5 * time.Minute

// fetchResult is the outcome for one partition.
type fetchResult struct {
	part    *fetchPart
	session *sessionPart // nil without a session
	read    partition.ReadResult
	code    int16
	missing bool // the topic or partition does not exist, the client may not read it, or its object is unreadable
	leader  cluster.Leader
	hasHint bool
	prefer  int32  // the preferred read replica, or -1
	copied  []byte // the records, if the response is small enough to copy
}

// fetchCall is the state of one Fetch request.
type fetchCall struct {
	s        *Server
	k        *conn
	req      *fetchRequest
	version  int16
	deadline time.Time
	maxBytes int
	results  []fetchResult
	beyond   []beyondEnd
	hints    hintSet
	session  *fetchSession
	full     bool // respond for every partition, even if unchanged
	racks    bool // the client may read from followers
	checked  bool // the client's ACLs must be checked
	code     int16
	waited   time.Duration
	throttle time.Duration
}

func (k *conn) serveFetch(r *request) error {
	req, err := decodeFetch(r.body, r.header.Version)
	if err != nil {
		return err
	}
	k.finish(r, true) // nothing aliases the frame, so a long poll need not hold it
	c := &fetchCall{
		s: k.s, k: k, req: req, version: r.header.Version, full: true,
		deadline: r.start.Add(min(time.Duration(max(req.maxWaitMillis, 0))*time.Millisecond, maxFetchWait)),
		maxBytes: int(min(max(req.maxBytes, 0), int32(k.s.config().FetchMaxBytes()))),
		hints:    hintSet{s: k.s, listener: r.listener, view: r.view, on: r.header.Version >= 16},
	}
	c.racks = c.version >= 11 && req.rack != "" && k.s.config().ReadFromFollowers()
	defer c.close()
	c.limit(&r.requestContext)
	began := time.Now()
	c.openSession()
	if c.code == 0 {
		c.poll(r.ctx)
	}
	c.charge(r, time.Since(began))
	return k.sendFetch(r, c)
}

// limit bounds the fetch by the client's quota.
func (c *fetchCall) limit(r *requestContext) {
	if c.s.quotas.None() {
		return
	}
	c.maxBytes = c.s.quotas.FetchBytes(r.quotaClient(), c.maxBytes)
	c.req.minBytes = min(c.req.minBytes, int32(c.maxBytes))
}

// charge records the response's size against the client's quota. As in Kafka, a client over its quota gets an empty
// response with a throttle time. If the request created a fetch session, the session is dropped, because clients ignore
// the session id in an empty response and request a new session.
func (c *fetchCall) charge(r *request, took time.Duration) {
	if c.s.quotas.None() {
		return
	}
	bytes := 0
	for i := range c.results {
		bytes += c.results[i].read.Bytes
	}
	var send bool
	if send, r.throttle = c.s.quotas.RecordFetch(r.quotaClient(), bytes); !send {
		c.releaseRanges()
		c.results = nil
		if c.full && c.session != nil {
			c.s.sessions.remove(c.session.id)
		}
	}
	c.s.m.throttled(throttleFetch, r.throttle)
	c.throttle = c.k.throttled(r, took-c.waited)
	c.k.mute(c.throttle)
}

func (c *fetchCall) close() {
	c.releaseRanges()
	if c.session != nil {
		c.s.sessions.release(c.session)
	}
}

// openSession creates or updates the fetch session and determines which partitions to read.
func (c *fetchCall) openSession() {
	f := c.req
	byID := c.version >= 13
	switch f.sessionEpoch {
	case finalEpoch, initialEpoch:
		if f.sessionID != 0 {
			c.s.sessions.remove(f.sessionID)
		}
		if f.sessionEpoch == initialEpoch {
			c.session = c.s.sessions.create(f.parts, byID, c.s.now())
		}
	default:
		c.full = false
		if c.session, c.code = c.s.sessions.use(f, byID, c.s.now()); c.code != 0 {
			c.s.m.failed(c.code)
			return
		}
	}
	if c.session == nil {
		c.results = make([]fetchResult, len(f.parts))
		for i := range f.parts {
			c.results[i].part = &f.parts[i]
		}
		return
	}
	c.results = make([]fetchResult, 0, c.session.order.Len())
	for e := c.session.order.Front(); e != nil; e = e.Next() {
		sp := e.Value.(*sessionPart)
		c.results = append(c.results, fetchResult{part: &sp.fetchPart, session: sp})
	}
}

// poll reads until there is enough data or the deadline passes.
func (c *fetchCall) poll(ctx context.Context) {
	w := waiter{deadline: c.deadline}
	defer w.stop()
	for scan := 0; ; scan++ {
		scanned := time.Now()
		w.reset()
		bytes, answer := c.readAll(&w)
		if answer || bytes >= int(c.req.minBytes) || len(c.results) == 0 {
			return
		}
		if !time.Now().Before(c.deadline) || ctx.Err() != nil || c.k.stopping() {
			return
		}
		c.releaseRanges() // do not keep segments pinned while waiting
		began := time.Now()
		if scan > 0 { // the last wake-up found too little data, which can happen after every append
			w.backOff(ctx, c.k.stop, min(backoffFactor*began.Sub(scanned), maxBackoff))
		}
		w.wait(ctx, c.k.stop)
		c.waited += time.Since(began)
		if ctx.Err() != nil {
			return
		}
	}
}

func (c *fetchCall) releaseRanges() {
	for i := range c.results {
		c.results[i].read.Release()
		c.results[i].read = partition.ReadResult{}
	}
}

// readAll reads each partition once, in order, until the response is full.
//
// The result answer is true if the response should be sent regardless of min_bytes. That is the case if there is an
// error or a redirect to report, or if more records exist than fit (whole batches rarely fill a response exactly). A
// missing partition causes an immediate response only if there are no other partitions. Otherwise a client that keeps
// fetching a deleted topic would spin.
func (c *fetchCall) readAll(w *waiter) (bytes int, answer bool) {
	img := c.s.image()
	c.checked = c.s.guard.Checks(c.k.identity) // on every pass, because ACLs can change during the wait
	more := false
	for i := range c.results {
		r := &c.results[i]
		r.code, r.missing, r.hasHint, r.prefer = 0, false, false, -1
		c.readOne(img, r, w, bytes)
		bytes += r.read.Bytes
		more = more || r.read.More
		if r.code != 0 && !r.missing || r.read.Diverging || r.prefer >= 0 {
			answer = true
		}
	}
	answer = c.readBeyondEnd() || answer
	return bytes, answer || more && bytes > 0 || len(w.chans) == 0
}

func (c *fetchCall) readOne(img *meta.Image, r *fetchResult, w *waiter, used int) {
	p := r.part
	var t *meta.Topic
	missing := protocol.UnknownTopicOrPartition
	if c.version >= 13 {
		t, missing = img.TopicByID(p.id), protocol.UnknownTopicID
	} else {
		t = img.Topic(p.name)
	}
	if c.checked && (t != nil || c.version < 13) && !c.s.guard.Check(c.k.identity, "Fetch", opRead, aTopic, nameOf(t, p.name)) {
		r.code, r.missing = protocol.TopicAuthorizationFailed, true
		return
	}
	switch {
	case t == nil:
		r.code, r.missing = missing, true
		return
	case p.partition < 0 || int(p.partition) >= len(t.Partitions):
		r.code, r.missing = protocol.UnknownTopicOrPartition, true
		return
	}
	local, ok := c.s.node.Partition(t.ID, p.partition)
	if c.racks && c.routeByRack(img, t, r, local, w, used) {
		return
	}
	if !ok {
		r.code = protocol.NotLeaderOrFollower
		r.leader, r.hasHint = c.hints.add(t.ID, p.partition)
		return
	}
	w.add(local.Changed())                                                       // get the channel before reading, so that no change is missed
	if p.offset > local.HighWatermark() && local.Asleep() && !local.Mirrored() { // a mirror waits (rule M10)
		c.beyond = append(c.beyond, beyondEnd{topic: t, result: r, local: local})
		return
	}
	read, err := local.Read(c.readRequest(p, used))
	c.setResult(t, r, local, read, err)
}

// beyondEnd is the read of a sleeping partition at an offset above its high watermark. Such a read waits for a majority
// to confirm the leader (rule L2).
type beyondEnd struct {
	topic  *meta.Topic
	result *fetchResult
	local  *partition.Partition
	read   partition.ReadResult
	err    error
}

// readBeyondEnd runs the reads in c.beyond concurrently, so that they share their requests to other brokers. It reports
// whether there were any. They return no records, even if a partition has grown meanwhile.
func (c *fetchCall) readBeyondEnd() bool {
	if len(c.beyond) == 0 {
		return false
	}
	var g errgroup.Group
	g.SetLimit(checksAtOnce)
	for i := range c.beyond {
		b := &c.beyond[i]
		request := c.readRequest(b.result.part, 0)
		request.MaxBytes, request.MinOne = 0, false
		g.Go(func() error {
			b.read, b.err = b.local.Read(request)
			return nil
		})
	}
	_ = g.Wait()
	for i := range c.beyond {
		b := &c.beyond[i]
		c.setResult(b.topic, b.result, b.local, b.read, b.err)
	}
	c.beyond = nil
	return true
}

// readRequest builds a partition read that is limited to the remaining space in the response.
func (c *fetchCall) readRequest(p *fetchPart, used int) partition.ReadRequest {
	return partition.ReadRequest{
		Offset: p.offset, CurrentEpoch: p.currentEpoch, LastFetchedEpoch: p.lastFetchedEpoch,
		MaxBytes: max(min(int(p.maxBytes), c.maxBytes-used), 0), MinOne: used == 0 && p.maxBytes >= 0,
		ReadCommitted: c.req.readCommitted,
	}
}

// setResult stores the outcome of a partition read in r.
func (c *fetchCall) setResult(t *meta.Topic, r *fetchResult, local *partition.Partition, read partition.ReadResult, err error) {
	p := r.part
	if err == nil && c.version < 10 && hasZstd(read.Ranges) {
		read.Release()
		read = partition.ReadResult{}
		err = record.ErrCodec
	}
	r.read = read
	if err == nil {
		c.k.noteUnfenced(t, r, local)
		return
	}
	r.read.Release()
	r.read = partition.ReadResult{}
	if r.code = codeOf(err); r.code == protocol.RequestTimedOut {
		// A majority did not confirm the leader in time. Report NOT_LEADER_OR_FOLLOWER, because Java's consumer throws
		// an exception on a timeout.
		r.code = protocol.NotLeaderOrFollower
	}
	if errors.Is(err, partition.ErrRemote) { // the cache logs it, and it lasts too long for an immediate response
		r.missing = true
		return
	}
	switch r.code {
	case protocol.NotLeaderOrFollower, protocol.FencedLeaderEpoch:
		r.leader, r.hasHint = c.hints.add(t.ID, p.partition)
	case protocol.OffsetOutOfRange: // include the valid range, so that the client can reset
		r.read.HighWatermark, r.read.LogStartOffset = local.HighWatermark(), local.LogStart()
		r.read.LastStableOffset = local.LastStableOffset()
	case protocol.KafkaStorageError, protocol.UnknownServerError:
		c.s.log.Error("a partition cannot be read", "topic", t.Name, "partition", p.partition, "offset", p.offset, "err", err)
	}
}

// hasZstd reports whether any batch in the ranges uses zstd. It is needed only for clients that predate zstd.
func hasZstd(ranges []segment.Range) bool {
	var h [record.HeaderSize]byte
	for _, r := range ranges {
		for pos, end := r.Pos, r.Pos+int64(r.Len); pos+record.HeaderSize <= end; {
			if _, err := r.File.ReadAt(h[:], pos); err != nil {
				return false // sending the response will hit the same error
			}
			b := record.Batch(h[:])
			if b.Codec() == record.CodecZstd {
				return true
			}
			if b.Length() < record.HeaderSize-record.Overhead {
				return false
			}
			pos += int64(b.Size())
		}
	}
	return false
}

// changed reports whether an incremental response must include the partition. It also stores the reported offsets in
// the session.
func (r *fetchResult) changed() bool {
	sp := r.session
	hw, start := r.read.HighWatermark, r.read.LogStartOffset
	if r.code != 0 {
		sp.highWatermark = -1 // report the partition again once the error clears
		return true
	}
	changed := r.read.Bytes > 0 || r.read.Diverging || r.prefer >= 0 || hw != sp.highWatermark || start != sp.logStart
	sp.highWatermark, sp.logStart = hw, start
	return changed
}

// sendFetch encodes and sends the response:
//
//	throttle ms int32 · error int16, session id int32 (v7) · topics: name or id (v13)
//	  partitions: index int32, error int16, high watermark, last stable offset int64, log start int64 (v5),
//	    aborted transactions (nullable array: producer id, first offset int64), preferred read replica int32 (v11), records,
//	    tags: 0 diverging epoch, 1 current leader (v12)
//	tags: 0 node endpoints (v16)
func (k *conn) sendFetch(r *request, c *fetchCall) error {
	flex := flexibleRequest(protocol.Fetch, c.version)
	included := make([]*fetchResult, 0, len(c.results))
	for i := range c.results {
		res := &c.results[i]
		if res.session == nil || res.changed() || c.full {
			included = append(included, res)
		}
		if res.session != nil && res.read.Bytes > 0 {
			c.session.order.MoveToBack(res.session.elem)
		}
	}
	total := 0
	for _, res := range included {
		total += res.read.Bytes
	}
	copied := total <= copyBelow
	if copied {
		bp := copyBuffers.Get().(*[]byte)
		defer copyBuffers.Put(bp)
		k.copyRecords(included, (*bp)[:0])
	}
	sessionID := int32(0)
	if c.session != nil && c.s.sessions.alive(c.session) {
		sessionID = c.session.id
	}
	if c.session != nil {
		// Group the partitions by topic, because sessions reorder them.
		slices.SortStableFunc(included, func(a, b *fetchResult) int {
			if d := slices.Compare(a.part.id[:], b.part.id[:]); d != 0 {
				return d
			}
			return strings.Compare(a.part.name, b.part.name)
		})
	}

	e := encoder{b: k.out, flex: flex}
	k.out = nil
	at := len(e.b)
	e.i32(0)
	e.i32(r.header.CorrelationID)
	e.tags()
	e.i32(throttleMillis(c.throttle))
	if c.version >= 7 {
		e.i16(c.code)
		e.i32(sessionID)
	}
	topics := 0
	for i, res := range included {
		if i == 0 || !sameTopic(included[i-1], res) {
			topics++
		}
	}
	var pieces []piece
	elsewhere := 0
	e.array(topics)
	for i := 0; i < len(included); {
		j := i + 1
		for j < len(included) && sameTopic(included[i], included[j]) {
			j++
		}
		if c.version >= 13 {
			e.b = append(e.b, included[i].part.id[:]...)
		} else {
			e.string(included[i].part.name)
		}
		e.array(j - i)
		for ; i < j; i++ {
			res := included[i]
			k.s.m.failed(res.code)
			e.partition(c, res)
			e.bytesLen(res.read.Bytes)
			if copied {
				e.b = append(e.b, res.copied...)
				k.s.countFetched(res.part, len(res.copied))
			} else if res.read.Bytes > 0 {
				k.s.countFetched(res.part, res.read.Bytes)
				pieces = append(pieces, piece{upTo: len(e.b), ranges: res.read.Ranges})
				elsewhere += res.read.Bytes
			}
			e.partitionTags(res)
		}
		e.tags()
	}
	if flex {
		e.endpoints(c.hints.brokers)
	}
	binary.BigEndian.PutUint32(e.b[at:], uint32(len(e.b)-at-protocol.FrameLenSize+elsewhere))
	k.countSent(len(e.b) - at + elsewhere)
	k.sendPieces(e.b, pieces)
	return nil
}

// copyRecords reads the records of a small response into buf. Nothing has been sent yet, so a read error fails only its
// partition.
func (k *conn) copyRecords(included []*fetchResult, buf []byte) {
	for _, res := range included {
		from := len(buf)
		for _, r := range res.read.Ranges {
			n := len(buf)
			buf = buf[:n+r.Len]
			if err := readFull(r.File, buf[n:], r.Pos); err != nil {
				k.log.Error("a range of a segment cannot be read", "file", r.File.Name(), "pos", r.Pos, "len", r.Len, "err", err)
				buf = buf[:from]
				res.read.Release()
				res.read = partition.ReadResult{}
				res.code = protocol.KafkaStorageError
				if res.session != nil {
					res.session.highWatermark = -1
				}
				break
			}
		}
		res.copied = buf[from:]
	}
}

func sameTopic(a, b *fetchResult) bool {
	return a.part.id == b.part.id && a.part.name == b.part.name
}

// partition appends the fields before the records.
func (e *encoder) partition(c *fetchCall, r *fetchResult) {
	hw, lso, start := r.read.HighWatermark, r.read.LastStableOffset, r.read.LogStartOffset
	if r.code != 0 && r.code != protocol.OffsetOutOfRange {
		hw, lso, start = -1, -1, -1
	}
	e.i32(r.part.partition)
	e.i16(r.code)
	e.i64(hw)
	e.i64(lso)
	if c.version >= 5 {
		e.i64(start)
	}
	if c.req.readCommitted {
		e.array(len(r.read.Aborted))
		for _, a := range r.read.Aborted {
			e.i64(a.ProducerID)
			e.i64(a.FirstOffset)
			e.tags()
		}
	} else {
		e.nullArray()
	}
	if c.version >= 11 {
		e.i32(r.prefer)
	}
}

func (e *encoder) partitionTags(r *fetchResult) {
	if !e.flex {
		return
	}
	n := 0
	if r.read.Diverging {
		n++
	}
	if r.hasHint {
		n++
	}
	e.uvarint(n)
	if r.read.Diverging {
		e.uvarint(0)
		e.uvarint(4 + 8 + 1)
		e.i32(r.read.DivergingEpoch)
		e.i64(r.read.DivergingEnd)
		e.tags()
	}
	if r.hasHint {
		e.uvarint(1)
		e.uvarint(4 + 4 + 1)
		e.i32(r.leader.Node)
		e.i32(r.leader.Epoch)
		e.tags()
	}
}

// endpoints appends the top-level tags.
func (e *encoder) endpoints(brokers []endpoint) {
	if len(brokers) == 0 {
		e.uvarint(0)
		return
	}
	in := encoder{flex: true}
	in.endpointList(brokers)
	e.uvarint(1)
	e.uvarint(0)
	e.uvarint(len(in.b))
	e.b = append(e.b, in.b...)
}

// waiter waits for one of several partitions to change, without starting goroutines. It uses a select statement for a
// few partitions and reflect.Select for many.
type waiter struct {
	deadline time.Time
	timer    *time.Timer
	chans    []<-chan struct{}
}

const fewChans = 8

// A fetch with a large min_bytes on many partitions would rescan all of them after every append. To avoid that, it
// pauses for the duration of the last scan multiplied by backoffFactor, but at most for maxBackoff.
const (
	backoffFactor = 9
	maxBackoff    = 20 * time.Millisecond
)

// backOff sleeps for the duration d. It returns earlier at the deadline, when ctx ends or when stop is closed.
func (w *waiter) backOff(ctx context.Context, stop <-chan struct{}, d time.Duration) {
	t := time.NewTimer(min(d, time.Until(w.deadline)))
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	case <-stop:
	}
}

func (w *waiter) reset() { w.chans = w.chans[:0] }

func (w *waiter) add(ch <-chan struct{}) { w.chans = append(w.chans, ch) }

func (w *waiter) stop() {
	if w.timer != nil {
		w.timer.Stop()
	}
}

// wait returns when a partition changes, the deadline passes, ctx ends or stop is closed.
func (w *waiter) wait(ctx context.Context, stop <-chan struct{}) {
	if w.timer == nil {
		w.timer = time.NewTimer(time.Until(w.deadline))
	}
	if len(w.chans) <= fewChans {
		var c [fewChans]<-chan struct{} // nil channels are never ready
		copy(c[:], w.chans)
		select {
		case <-c[0]:
		case <-c[1]:
		case <-c[2]:
		case <-c[3]:
		case <-c[4]:
		case <-c[5]:
		case <-c[6]:
		case <-c[7]:
		case <-w.timer.C:
		case <-ctx.Done():
		case <-stop:
		}
		return
	}
	cases := make([]reflect.SelectCase, 0, len(w.chans)+3)
	for _, c := range w.chans {
		cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(c)})
	}
	cases = append(cases,
		reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(w.timer.C)},
		reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(ctx.Done())},
		reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(stop)})
	reflect.Select(cases)
}
