package transport

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// link holds the connections that this broker has dialed to another. If one fails, all are closed.
type link struct {
	control, data *conn
	lanes         []*conn             // the data connections, of which data is the first
	election      *conn               // see Options.ElectionKinds and opening.go
	conns         []*conn             // all of the above
	openingBytes  *semaphore.Weighted // entries in flight on the election connection
	via           int32               // the broker that relays the connections, or the constant direct
	down          chan struct{}       // closed when a connection is lost
	once          sync.Once
	err           error // may be read once the channel down is closed

	presented string       // the result of Credentials.Presented before the first dial
	retiring  atomic.Bool  // the link takes no new calls; see Mux.Review
	calls     atomic.Int64 // calls in progress
}

func (l *link) fail(err error) {
	l.once.Do(func() {
		l.err = err
		close(l.down)
	})
	for _, c := range l.conns {
		c.fail(err)
	}
}

func (l *link) alive() bool {
	select {
	case <-l.down:
		return false
	default:
		return true
	}
}

// maxLanes is the highest default of Options.Lanes.
const maxLanes = 4

// lanesTo returns the number of data connections for a link. Networks limit each TCP flow, and each connection has only
// one goroutine that reads.
func (m *Mux) lanesTo(via int32) int {
	if via != direct {
		return 1
	}
	return m.o.Lanes
}

// laneOf returns the data connection of a replica, whose requests must stay in order. Replica IDs are assigned in
// regular steps, so they are hashed.
func (l *link) laneOf(replica uint64) *conn {
	const goldenRatio = 0x9e3779b97f4a7c15
	return l.lanes[(replica*goldenRatio>>32)*uint64(len(l.lanes))>>32]
}

// dialLink makes the connections and starts their goroutines.
func (p *peer) dialLink(via int32) (*link, error) {
	presented := ""
	if p.m.o.Credentials != nil {
		presented = p.m.o.Credentials.Presented()
	}
	control, err := p.m.dialConn(p.m.ctx, via, p.m.hello(classControl, p.node))
	if err != nil {
		return nil, err
	}

	l := &link{control: control, via: via, down: make(chan struct{}), lanes: make([]*conn, p.m.lanesTo(via))}
	l.presented = presented
	l.openingBytes = semaphore.NewWeighted(maxOpeningBytesInFlight)
	var dialing errgroup.Group
	dialing.Go(func() (err error) {
		l.election, err = p.m.dialConn(p.m.ctx, via, p.m.hello(classElection, p.node))
		return err
	})
	for lane := range l.lanes {
		dialing.Go(func() (err error) {
			own := p.m.hello(classData, p.node)
			own.lane = uint8(lane)
			l.lanes[lane], err = p.m.dialConn(p.m.ctx, via, own)
			return err
		})
	}
	err = dialing.Wait()
	l.data = l.lanes[0]
	l.conns = append([]*conn{control, l.election}, l.lanes...)
	l.conns = slices.DeleteFunc(l.conns, func(c *conn) bool { return c == nil })
	if err == nil && slices.ContainsFunc(l.conns, func(c *conn) bool { return c.peer.session != control.peer.session }) {
		err = errRestarted
	}
	if err != nil {
		l.fail(err)
		return nil, err
	}

	// The lanes share one window.
	l.data.control = control
	for _, c := range l.lanes {
		c.inFlight = l.data.inFlight
	}
	for _, c := range l.conns {
		p.m.wg.Go(func() {
			c.write()
			l.fail(c.reason())
		})
		p.m.wg.Go(func() {
			err := c.read()
			if errors.Is(err, errMalformed) || errors.Is(err, ErrRefused) {
				p.m.log.Error("protocol error", "peer", p.node, "connection", c.String(), "error", err)
			}
			l.fail(cause(c, err))
		})
	}
	return l, nil
}

var errRestarted = errors.New("transport: broker restarted meanwhile")
