package zeromq

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/server/listener"
	"github.com/balsa-broker/balsa/service/queue"
)

const (
	// A PULL socket's prefetch follows the number of messages that it takes in prefetchPeriod. A fast worker is then
	// not limited by round trips, and a slow worker withholds little from the others. Only the time in which the
	// worker holds messages counts, so that a slow broker does not make it look slow.
	prefetchPeriod = time.Second
	// longestPeriod ends the period of a worker that mostly waits, so that an idle one loses its prefetch.
	longestPeriod = 8 * time.Second
	maxPrefetch   = 8192
	// A slow worker looks fast while its socket's buffer fills. Until it has taken twice the default buffer, the
	// prefetch therefore exceeds freePrefetch by only one for every receiptsPerStep messages.
	freePrefetch    = 32
	receiptsPerStep = 16
	provenReceipts  = 2000
	// maxBatch limits the messages that are delivered again when a worker leaves between two receipts.
	maxBatch = 1024
	// blindBuffer is the TCP send buffer for a peer without receipts, whose contents are lost with the peer.
	blindBuffer = 32 << 10
)

// puller is the role for PULL sockets. It follows its messages with a PING. The PONG is their receipt, because libzmq
// sends it only when the earlier messages are in the socket's queue. Peers with ZMTP 3.0 may not know PING, so their
// messages are settled when they are written.
//
// Nothing follows a PING until its PONG has arrived. A PONG to a broker that has gone causes a reset, and libzmq aborts
// its process if it then finds another PING in its buffer.
type puller struct {
	worker
	receipts bool

	period time.Time     // when the current period began
	taken  int           // messages settled in the period
	worked time.Duration // how long the peer has held messages in the period, up to its last receipt
	earned int           // the settled messages that count towards a prefetch above freePrefetch
}

var errNoPull = errors.New("it would lose the messages in its buffer when it closes; use a REP socket, or accept " +
	"that loss by repeating `balsa zeromq bind` or `connect` with --pull")

func openPuller(c *conn, t *meta.Topic) (role, error) {
	if c.options.noPull {
		return nil, errNoPull
	}

	p := &puller{receipts: c.greeting.Minor > 0, period: time.Now()}
	if socket, ok := listener.TCPSocket(c.link.Socket); ok && !p.receipts {
		_ = socket.SetWriteBuffer(blindBuffer)
	}
	return p, p.open(c, t)
}

func (p *puller) appendOutput(b []byte) ([]byte, int, error) {
	err := p.attach()
	p.mu.Lock()
	list := p.takeLocked(maxBatch)
	p.mu.Unlock()

	for i := range list {
		b = decode(&list[i].Message).append(b)
	}
	if p.receipts && len(list) > 0 {
		b = zmtp.NewPing(binary.BigEndian.AppendUint64(nil, p.sent)).Append(b) // Only the writer changes p.sent.
	}
	return b, len(list), err
}

func (p *puller) written() {
	if !p.receipts {
		p.acknowledge(p.sent) // Only the writer changes p.sent.
	}
}

func (p *puller) command(c zmtp.Command) error {
	if c.Name == zmtp.Pong && len(c.Data) == 8 {
		p.acknowledge(binary.BigEndian.Uint64(c.Data))
	}
	return nil
}

func (p *puller) acknowledge(upTo uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	worked := p.workedLocked()
	if settled := p.settleLocked(upTo, queue.Acked); settled > 0 {
		p.taken += settled
		p.earned = min(p.earned+settled, provenReceipts)
		p.worked = worked
	}
	if p.taken >= 2*p.prefetch {
		p.adaptLocked()
	}
}

func (p *puller) tick() {
	p.worker.tick()
	p.checkPeriod()
}

// checkPeriod ends the period if it is over, and lowers a prefetch that the peer has not needed in it.
func (p *puller) checkPeriod() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.workedLocked() < prefetchPeriod && time.Since(p.period) < longestPeriod {
		return
	}
	if p.taken <= p.prefetch/2 {
		p.adaptLocked()
		p.earned = min(p.earned, p.prefetch*receiptsPerStep)
	}
	p.period, p.taken, p.worked = time.Now(), 0, 0
}

// workedLocked returns how long the peer has held messages in the period.
func (p *puller) workedLocked() time.Duration {
	if len(p.held) == 0 {
		return p.worked
	}
	return p.worked + min(time.Since(p.since), time.Since(p.period))
}

func (p *puller) adaptLocked() {
	prefetch := min(max(p.taken, 1), maxPrefetch)
	if p.earned < provenReceipts {
		prefetch = min(prefetch, freePrefetch+p.earned/receiptsPerStep)
	}
	if prefetch != p.prefetch && p.consumer != nil {
		p.prefetch = prefetch
		p.consumer.Limit(prefetch)
	}
}
