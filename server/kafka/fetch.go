package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

// Fetch (key 1, versions 4 to 18)
//
// A fetch reads only the partitions that may have changed (fetch_watch.go). The response is encoded by hand, and the
// records are ranges of segment files (fetch_response.go).
//
// Deviation from Kafka: only the leader serves a fetch, whatever its version and replica id, unless
// replica.selector.class enables reading from followers (fetch_follower.go). A queue for half messages
// appears to have no records.

// maxFetchWait caps the client's max wait. Later requests on the connection wait behind the fetch. Once they block the
// reader goroutine, it cannot detect a disconnect.
const maxFetchWait = 5 * time.Minute

// A fetch with a large min_bytes would read all partitions that have records again after every append. To avoid that,
// it pauses for the duration of the last pass multiplied by backoffFactor, but at most for maxBackoff.
const (
	backoffFactor = 9
	maxBackoff    = 20 * time.Millisecond
)

// fetchResult is the outcome for one partition.
type fetchResult struct {
	part    *fetchPart
	session *sessionPart // nil without a session
	watched *watchedPart // nil until a local replica has been read
	read    partition.ReadResult
	code    int16
	missing bool // the topic or partition does not exist, the client may not read it, or its object is unreadable
	leader  locate.Leader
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
	// ownClient is set for Balsa's commands and mirrors. Only they get half messages, which may be rolled back. Any
	// client can claim such an ID, which is harmless, because its Read permission also lets it peek at the queue.
	ownClient bool
	code      int16
	waited    time.Duration
	throttle  time.Duration

	continued bool // see fetchWatch.begin
	watching  bool // some partition of the fetch can end a wait
}

func (k *conn) serveFetch(r *request) error {
	if k.watch == nil {
		k.watch = newFetchWatch()
	}
	req, err := decodeFetch(r.body, r.header.Version, k.watch.requested)
	if err != nil {
		return err
	}
	k.finish(r, true) // nothing aliases the frame, so a long poll need not hold it
	c := &fetchCall{
		s: k.s, k: k, req: req, version: r.header.Version, full: true, results: k.watch.results,
		deadline: r.start.Add(min(time.Duration(max(req.maxWaitMillis, 0))*time.Millisecond, maxFetchWait)),
		maxBytes: int(min(max(req.maxBytes, 0), int32(k.s.config().FetchMaxBytes()))),
		hints:    hintSet{s: k.s, listener: r.listener, view: r.view, on: r.header.Version >= 16},
	}
	req.space = r.space
	program := r.space.Text(r.clientID)
	c.ownClient = program == "balsa" || strings.HasPrefix(program, "balsa-")
	c.racks = c.version >= 11 && req.rack != "" && k.s.config().ReadFromFollowers()
	defer func() {
		c.close()
		k.watch.keep(req.parts, c.results)
	}()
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
	if !c.k.client.Metered() {
		return
	}
	c.maxBytes = c.k.client.FetchBytesFor(r.clientID, c.maxBytes)
	c.req.minBytes = min(c.req.minBytes, int32(c.maxBytes))
}

// charge records the response's size against the client's quota. As in Kafka, a client over its quota gets an empty
// response with a throttle time. If the request created a fetch session, the session is dropped, because clients ignore
// the session id in an empty response and request a new session.
func (c *fetchCall) charge(r *request, took time.Duration) {
	if !c.k.client.Metered() {
		return
	}
	bytes := 0
	for i := range c.results {
		bytes += c.results[i].read.Bytes
	}
	var send bool
	if send, r.throttle = c.k.client.ChargeFetchFor(r.clientID, bytes); !send {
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
		if c.session != nil {
			c.session.vhost = f.space.VHost()
		}
	default:
		c.full = false
		if c.session, c.code = c.s.sessions.use(f, byID, c.s.now()); c.code != 0 {
			c.s.m.failed(c.code)
			return
		}
	}
	c.continued = c.k.watch.begin(c.session)
	if c.continued {
		for _, key := range f.forgotten {
			c.k.watch.forget(key)
		}
	}
	if c.session == nil {
		c.results = slices.Grow(c.results, len(f.parts))
		for i := range f.parts {
			c.results = append(c.results, fetchResult{part: &f.parts[i]})
		}
	}
}

// poll reads until there is enough data or the deadline passes.
func (c *fetchCall) poll(ctx context.Context) {
	for pass := 0; ; pass++ {
		started := time.Now()
		bytes, answer := c.readChanged()
		if !c.continued {
			c.k.watch.forgetUnused()
		}
		if answer || bytes >= int(c.req.minBytes) {
			return
		}
		began := time.Now()
		if !began.Before(c.deadline) || ctx.Err() != nil || c.k.stopping() {
			return
		}
		c.releaseRanges() // do not keep segments pinned while waiting
		if pass > 0 {     // the last wake-up found too little data, which can happen after every append
			c.wait(nil, min(backoffFactor*began.Sub(started), maxBackoff))
		}
		c.wait(c.k.watch.watcher.Signal(), maxFetchWait)
		c.waited += time.Since(began)
		if ctx.Err() != nil {
			return
		}
	}
}

// wait waits for a signal, for at most the duration d. It returns earlier at the deadline or if the connection stops.
func (c *fetchCall) wait(signal <-chan struct{}, d time.Duration) {
	timer := c.k.startTimer(min(d, time.Until(c.deadline)))
	defer timer.Stop()
	select {
	case <-signal:
	case <-timer.C:
	case <-c.k.waitCtx.Done():
	}
}

func (c *fetchCall) releaseRanges() {
	for i := range c.results {
		c.results[i].read.Release()
		c.results[i].read = partition.ReadResult{}
	}
}

// scope returns the current fetchScope.
func (c *fetchCall) scope() fetchScope {
	scope := fetchScope{image: c.s.image(), readCommitted: c.req.readCommitted}
	if c.s.guard.Checks(c.k.identity) {
		scope.rules = c.s.guard.Rules()
	}
	if c.racks {
		scope.rack = c.req.rack
	}
	return scope
}

// readChanged reads each partition that is not quiet once, in order, until the response is full.
//
// The result answer is true if the response should be sent regardless of min_bytes. That is the case if there is an
// error or a redirect to report, or if more records exist than fit (whole batches rarely fill a response exactly). A
// missing partition causes an immediate response only if there are no other partitions. Otherwise a client that keeps
// fetching a deleted topic would spin.
func (c *fetchCall) readChanged() (bytes int, answer bool) {
	scope := c.scope() // on every pass, because ACLs can change during the wait
	c.k.watch.refresh(scope, c.session)
	c.watching = false
	if c.session != nil {
		c.results = c.session.appendDue(c.results[:0])
		c.watching = len(c.results) < len(c.session.parts) // the others are quiet
	}
	more := false
	for i := range c.results {
		r := &c.results[i]
		r.code, r.missing, r.hasHint, r.prefer = 0, false, false, -1
		if c.k.watch.recall(r) {
			c.watching = true
			continue
		}
		c.readOne(scope.image, r, bytes)
		bytes += r.read.Bytes
		more = more || r.read.More
		if r.code != 0 && !r.missing || r.read.Diverging || r.prefer >= 0 {
			answer = true
		}
	}
	answer = c.readBeyondEnd() || answer
	return bytes, answer || (more && bytes > 0) || !c.watching
}

// openLog opens a partition in the gateway, or returns an error code.
func (c *fetchCall) openLog(img *meta.Image, p *fetchPart) (t *meta.Topic, log gateway.BatchLog, code int16) {
	name := c.req.space.Topic(p.name)
	if c.version < 13 {
		t = img.Topic(name)
	} else if t = img.TopicByID(p.id); t == nil {
		return nil, log, protocol.UnknownTopicID
	}

	log, err := c.k.client.OpenLog(c.k.waitCtx, "Fetch", t, name, p.partition)
	return t, log, gatewayCode(err)
}

// readOne reads one partition. The response already has `used` bytes of records.
func (c *fetchCall) readOne(img *meta.Image, r *fetchResult, used int) {
	// Open the log on every pass, because the permission or the replica can change during a wait.
	p := r.part
	if c.skipsUnwritten(img, p) {
		c.watching = true
		return
	}
	t, log, code := c.openLog(img, p)
	local := log.Replica()
	r.watched.keepOnly(local)
	if code != 0 {
		r.code = code
		r.missing = code != protocol.NotLeaderOrFollower
		return
	}

	// The client may have to ask another broker.
	if c.racks && c.routeByRack(img, t, r, &log, used) {
		return
	}
	if local == nil {
		r.code = protocol.NotLeaderOrFollower
		r.leader, r.hasHint = c.hints.add(t.ID, p.partition)
		return
	}

	// Defer a read that must ask other brokers. A mirror waits for the offset instead (rule M10).
	c.watch(r, local)
	if p.offset > local.HighWatermark() && local.Sleep().Asleep() && !local.Mirror().Mirrored() {
		c.beyond = append(c.beyond, beyondEnd{topic: t, result: r, log: log})
		return
	}

	read, err := log.Read(c.readRequest(t, p, used))
	c.setResult(t, r, local, read, err)
	if !c.racks || !c.mayRedirect(img, t, p) { // no event announces that a follower has become suitable
		c.k.watch.remember(r)
	}
}

// skipsUnwritten reports whether a partition is answered as empty without loading its replica. That is done once many
// unwritten replicas are loaded. No event then announces the first record, which the next fetch finds.
func (c *fetchCall) skipsUnwritten(img *meta.Image, p *fetchPart) bool {
	if p.offset != 0 || p.lastFetchedEpoch > partition.UnwrittenEpoch || c.s.node.MayLoadUnwritten() {
		return false
	}
	t := img.Topic(c.req.space.Topic(p.name))
	if c.version >= 13 {
		t = img.TopicByID(p.id)
	}
	return t != nil && c.s.node.LeadsUnwritten(t.ID, p.partition, p.currentEpoch) &&
		c.k.client.CheckRead(c.k.waitCtx, "Fetch", t, p.name, p.partition) == nil
}

// watch makes the changes of a replica end the fetch's wait. Call it before the read, so that no change is missed.
func (c *fetchCall) watch(r *fetchResult, local *partition.Partition) {
	c.k.watch.add(r, local)
	c.watching = true
}

// beyondEnd is the read of a sleeping partition at an offset above its high watermark. Such a read waits for a majority
// to confirm the leader (rule L2).
type beyondEnd struct {
	topic  *meta.Topic
	result *fetchResult
	log    gateway.BatchLog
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
		request := c.readRequest(b.topic, b.result.part, 0)
		request.MaxBytes, request.MinOne = 0, false
		g.Go(func() error {
			b.read, b.err = b.log.Read(request)
			return nil
		})
	}
	_ = g.Wait()
	for i := range c.beyond {
		b := &c.beyond[i]
		c.setResult(b.topic, b.result, b.log.Replica(), b.read, b.err)
	}
	c.beyond = nil
	return true
}

// readRequest builds a partition read that is limited to the remaining space in the response.
func (c *fetchCall) readRequest(t *meta.Topic, p *fetchPart, used int) partition.ReadRequest {
	return partition.ReadRequest{
		Offset: p.offset, CurrentEpoch: p.currentEpoch, LastFetchedEpoch: p.lastFetchedEpoch,
		MaxBytes: max(min(int(p.maxBytes), c.maxBytes-used), 0), MinOne: used == 0 && p.maxBytes >= 0,
		ReadCommitted: c.req.readCommitted, Withhold: t.Queue.Half() && !c.ownClient,
	}
}

// setResult stores the outcome of a partition read in r.
func (c *fetchCall) setResult(t *meta.Topic, r *fetchResult, local *partition.Partition, read partition.ReadResult, err error) {
	p := r.part
	r.read = read
	if err == nil {
		c.k.noteRead(t, r, local)
		return
	}
	r.read.Release()
	r.read = partition.ReadResult{}
	if r.code = gatewayCode(err); r.code == protocol.RequestTimedOut {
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
