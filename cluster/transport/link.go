package transport

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"
)

// link holds the connections that this broker has dialed to another. If one fails, all are closed.
type link struct {
	control, data *conn
	election      *conn               // nil if the other broker is too old for it
	conns         []*conn             // those of the above that exist
	openingBytes  *semaphore.Weighted // entries in flight on the election connection
	via           int32               // the broker that relays the connections, or the constant direct
	down          chan struct{}       // closed when a connection is lost
	once          sync.Once
	err           error // may be read once the channel down is closed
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

// dialLink makes the connections and starts their goroutines.
func (p *peer) dialLink(via int32) (*link, error) {
	control, err := p.m.dialConn(p.m.ctx, via, p.node, classControl)
	if err != nil {
		return nil, err
	}
	l := &link{control: control, via: via, down: make(chan struct{})}
	l.openingBytes = semaphore.NewWeighted(maxOpeningBytesInFlight)
	var dialing sync.WaitGroup
	var errElection error
	if control.peer.features&featureElectionConn != 0 {
		dialing.Go(func() { l.election, errElection = p.m.dialConn(p.m.ctx, via, p.node, classElection) })
	}
	l.data, err = p.m.dialConn(p.m.ctx, via, p.node, classData)
	dialing.Wait()
	l.conns = slices.DeleteFunc([]*conn{control, l.data, l.election}, func(c *conn) bool { return c == nil })
	err = cmp.Or(err, errElection)
	if err == nil && slices.ContainsFunc(l.conns, func(c *conn) bool { return c.peer.session != control.peer.session }) {
		err = errRestarted
	}
	if err != nil {
		l.fail(err)
		return nil, err
	}
	l.data.control = control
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
