package fetcher

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// bulkLanes is the number of connections to one broker for partitions that are behind.
	bulkLanes = 4

	// How long a request of each kind of lane waits for records at the source. A stream that joins a lane, or
	// becomes ready again, waits for the lane's next request.
	liveWait = 50 * time.Millisecond
	bulkWait = 500 * time.Millisecond // the source may have to read from its object storage
	idleWait = 2 * time.Second
	// A stream moves to the idle lane after it has had no records for idleAfter.
	idleAfter = 10 * time.Second
	// A lane closes its connections after it has had no streams for disconnectAfter.
	disconnectAfter = time.Minute

	// A lane begins with requests of firstFetchBytes, and adapts the size to the speed of its connection.
	minFetchBytes     = 128 << 10
	firstFetchBytes   = 1 << 20
	maxLiveFetchBytes = 4 << 20
	maxFetchBytes     = 16 << 20
	fastFetch         = time.Second
	slowFetch         = 4 * time.Second
)

// broker holds the lanes to one broker of the source. Each stream is in the lane that suits its traffic:
//
//   - The live lane has the partitions that have caught up and have recently had records. It also checks new streams.
//   - The idle lane has those without recent records. The source examines every partition of a request, so they would
//     slow down the live lane.
//   - The bulk lanes have the partitions that are behind. Their large responses do not delay the other partitions, and
//     several connections fill a link with a long round trip.
type broker struct {
	source     *source
	to         endpoint
	ctx        context.Context
	cancel     context.CancelFunc
	live, idle *lane
	bulk       []*lane
}

func (s *source) newBroker(to endpoint) *broker {
	b := &broker{source: s, to: to}
	b.ctx, b.cancel = context.WithCancel(s.ctx)
	b.live, b.idle = b.newLane(liveWait), b.newLane(idleWait)
	for range bulkLanes {
		b.bulk = append(b.bulk, b.newLane(bulkWait))
	}
	for _, l := range b.lanes() {
		s.f.wg.Go(l.run)
	}
	return b
}

func (b *broker) lanes() []*lane { return append([]*lane{b.live, b.idle}, b.bulk...) }

// unused reports whether no lane has a stream. Fetcher.mu must be held.
func (b *broker) unused() bool {
	return !slices.ContainsFunc(b.lanes(), func(l *lane) bool { return len(l.streams) > 0 })
}

// leastBusy returns the bulk lane with the fewest streams. Fetcher.mu must be held.
func (b *broker) leastBusy() *lane {
	return slices.MinFunc(b.bulk, func(x, y *lane) int { return len(x.streams) - len(y.streams) })
}

// lane is a connection with one Fetch request in flight. It sends the next request while the batches of the previous
// response are being appended.
type lane struct {
	broker  *broker
	wait    time.Duration
	changed signal
	streams map[*stream]struct{} // guarded by Fetcher.mu

	// Owned by the lane's goroutine.
	conn     *conn
	session  session
	maxBytes int64
	lastUsed time.Time
}

func (b *broker) newLane(wait time.Duration) *lane {
	return &lane{
		broker: b, wait: wait, changed: newSignal(), streams: map[*stream]struct{}{}, maxBytes: firstFetchBytes,
	}
}

func (l *lane) isBulk() bool { return l != l.broker.live && l != l.broker.idle }

func (l *lane) run() {
	defer l.disconnect()
	for ctx := l.broker.ctx; ctx.Err() == nil; {
		unchecked, ready := l.work()
		var err error
		switch {
		case len(unchecked) > 0:
			err = l.check(unchecked)
		case ready:
			err = l.fetch()
		default:
			l.rest()
			continue
		}
		l.lastUsed = time.Now()
		if err != nil {
			l.fail(err)
		}
	}
}

// work returns the streams that must be checked before they are fetched, and reports whether any other is ready.
func (l *lane) work() (unchecked []*stream, ready bool) {
	f := l.broker.source.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if l == l.broker.idle {
		// The streams change lanes only now, so that they are in a request at all times.
		now := time.Now()
		for st := range l.broker.live.streams {
			if st.part.current && now.Sub(st.lastRecords) >= idleAfter {
				st.moveTo(l)
			}
		}
	}
	for st := range l.streams {
		if !st.checked {
			unchecked = append(unchecked, st)
		}
		ready = ready || st.ready()
	}
	return unchecked, ready
}

// rest waits while the lane has nothing to fetch.
func (l *lane) rest() {
	if time.Since(l.lastUsed) >= disconnectAfter {
		l.disconnect()
	}
	wait := forever
	switch {
	case l == l.broker.idle:
		wait = idleWait
	case l.conn != nil:
		wait = disconnectAfter
	}
	l.changed.wait(l.broker.ctx, wait)
}

func (l *lane) disconnect() {
	if l.conn != nil {
		l.conn.client.Close()
		l.conn = nil
	}
	l.session.reset()
}

// fail returns all streams to the source, which looks up their leaders again.
func (l *lane) fail(err error) {
	l.disconnect()
	l.maxBytes = max(l.maxBytes/4, minFetchBytes)
	s := l.broker.source
	err = fmt.Errorf("broker %s: %w", l.broker.to.address, err)
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	if l.broker.ctx.Err() == nil && !errors.Is(err, errReconnected) {
		s.report(err)
	}
	for st := range l.streams {
		st.retry("cannot fetch from the source's "+err.Error(), errors.Is(err, errOtherCluster))
	}
}

func (l *lane) request(req kmsg.Request) (kmsg.Response, error) {
	if l.conn == nil {
		c, err := l.broker.source.newConn(l.broker.to)
		if err != nil {
			return nil, err
		}
		l.conn = c
	}
	return l.conn.request(l.broker.ctx, req)
}

// fetch sends one Fetch request for the streams that are ready, and passes the response to them.
func (l *lane) fetch() error {
	ctx, s := l.broker.ctx, l.broker.source
	size := s.throttle.await(ctx, min(l.maxBytes, s.f.memory.Limit()/4))
	// Only a bulk lane reserves memory for its response. The other lanes mostly wait, and their responses are small.
	// They may exceed the pool by half, so that partitions that have caught up do not wait for those that are behind.
	var reserved int64
	if l.isBulk() {
		reserved = size
	}
	if l.isBulk() || s.f.memory.Used() >= s.f.memory.Limit()*3/2 {
		if err := s.f.memory.Acquire(ctx, reserved); err != nil {
			return err
		}
	}
	req := l.nextRequest(size)
	if req == nil {
		s.f.memory.Release(reserved)
		return nil
	}
	sent := time.Now()
	raw, err := l.request(req)
	s.f.memory.Release(reserved)
	if err != nil {
		return err
	}
	resp := raw.(*kmsg.FetchResponse)
	answers, bytes, err := l.session.read(req, resp)
	if err != nil {
		return err
	}
	s.throttle.charge(bytes, sent)
	l.adapt(bytes, time.Since(sent)-l.wait)
	buf := hold(s.f.memory, bytes)
	defer buf.release()
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	for i := range answers {
		// The stream may have ended or changed lanes since the request was sent.
		if a := &answers[i]; a.stream.lane == l && a.stream.checked && a.stream.position() == a.position {
			a.stream.accept(a, buf, sent)
		}
	}
	return nil
}

// nextRequest returns a request of the given size, or nil if no stream is ready.
func (l *lane) nextRequest(size int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 1, int32(size), int32(l.wait.Milliseconds())
	f := l.broker.source.f
	f.mu.Lock()
	defer f.mu.Unlock()
	partitionBytes := max(size/int64(max(len(l.streams), 1)), firstFetchBytes)
	// A session saves nothing in a bulk lane, where all partitions change, and would take a place in the source's
	// cache.
	if !l.session.fill(req, l.streams, int32(partitionBytes), !l.isBulk()) {
		return nil
	}
	return req
}

// adapt changes the size of the next request, so that a response takes a few round trips but arrives well within the
// client's timeout.
func (l *lane) adapt(bytes int64, took time.Duration) {
	most := int64(maxLiveFetchBytes)
	if l.isBulk() {
		most = maxFetchBytes
	}
	switch {
	case took > slowFetch:
		l.maxBytes = max(l.maxBytes/2, minFetchBytes)
	case took < fastFetch && bytes >= l.maxBytes/2:
		l.maxBytes = min(l.maxBytes*2, most)
	}
}
