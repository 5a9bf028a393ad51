package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"time"
)

// hello is the handshake message. The dialing broker sends a hello, and the other broker responds with its own hello,
// which accepts or refuses the connection:
//
//	 0  4 length of all that follows
//	 4  4 "Blsa"
//	 8  1 lowest supported protocol version    response: the chosen version
//	 9  1 highest supported protocol version   response: 0 accepted, 1 refused
//	10  1 class: 1 control, 2 data, 3 snapshot, 4 relay, 5 election
//	11  1 features of the sender; unknown bits are ignored
//	12  4 node ID
//	16  8 incarnation of the node's data directory
//	24  8 session: a random number that identifies the process
//	32  4 node ID that the dialing broker wants to reach
//	36    cluster ID, software version and reason for a refusal, each as 2 bytes of length and the text
//	    4 only for class relay: node ID of the broker to relay the connection to
//	    4 the unacknowledged entry bytes that the sender accepts
//	    1 the lane of a further data connection, from 1 on; 0 or omitted for any other connection
//	      the testimony (see Witness), as 2 bytes of length and the text; 496b4d79 omits this field
//	      (later versions may append fields; unknown fields are skipped)
type hello struct {
	low, high          uint8
	class              connClass
	features           uint8
	node               int32
	incarnation        uint64
	session            uint64
	want               int32
	cluster, ver, text string
	relayTo            int32
	window             uint32
	lane               uint8
	testimony          string
}

const (
	// featureElectionConn means that a broker accepts connections of classElection.
	featureElectionConn = 1
	// featureLanes means that it accepts several connections of classData.
	featureLanes = 2
	// requiredFeatures are sent by 496b4d79 and by all later versions. Every earlier release lacks featureLanes.
	requiredFeatures = featureElectionConn | featureLanes
)

type connClass uint8

const (
	classControl connClass = iota + 1
	classData
	classSnapshot
	classRelay
	classElection
)

func (c connClass) String() string {
	switch c {
	case classControl:
		return "control"
	case classData:
		return "data"
	case classRelay:
		return "relay"
	case classElection:
		return "election"
	default:
		return "snapshot"
	}
}

// The range of supported protocol versions, and the sizes of a hello.
const (
	protocolLow  = 1
	protocolHigh = 1
	maxHello     = 4 << 10
	helloFixed   = 32 // bytes of fixed-size fields after the length field
)

var helloMagic = [4]byte{'B', 'l', 's', 'a'}

func appendHello(b []byte, h hello) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0)
	b = append(b, helloMagic[:]...)
	b = append(b, h.low, h.high, byte(h.class), h.features)
	b = binary.BigEndian.AppendUint32(b, uint32(h.node))
	b = binary.BigEndian.AppendUint64(b, h.incarnation)
	b = binary.BigEndian.AppendUint64(b, h.session)
	b = binary.BigEndian.AppendUint32(b, uint32(h.want))
	for _, s := range []string{h.cluster, h.ver, h.text} {
		s = s[:min(len(s), 1000)]
		b = binary.BigEndian.AppendUint16(b, uint16(len(s)))
		b = append(b, s...)
	}
	if h.class == classRelay {
		b = binary.BigEndian.AppendUint32(b, uint32(h.relayTo))
	}
	if h.window > 0 || h.testimony != "" {
		b = binary.BigEndian.AppendUint32(b, h.window)
	}
	if h.lane > 0 || h.testimony != "" {
		b = append(b, h.lane)
	}
	if h.testimony != "" {
		b = binary.BigEndian.AppendUint16(b, uint16(len(h.testimony)))
		b = append(b, h.testimony...)
	}
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return b
}

// parseHello parses a hello without its length field.
func parseHello(b []byte) (h hello, err error) {
	if len(b) < helloFixed || [4]byte(b) != helloMagic {
		return h, errors.New("transport: not a Balsa broker's handshake")
	}
	h = hello{
		low: b[4], high: b[5], class: connClass(b[6]), features: b[7], node: int32(binary.BigEndian.Uint32(b[8:])),
		incarnation: binary.BigEndian.Uint64(b[12:]), session: binary.BigEndian.Uint64(b[20:]),
		want: int32(binary.BigEndian.Uint32(b[28:])),
	}
	b = b[helloFixed:]
	for _, s := range []*string{&h.cluster, &h.ver, &h.text} {
		if len(b) < 2 || len(b)-2 < int(binary.BigEndian.Uint16(b)) {
			return h, errMalformed
		}
		n := int(binary.BigEndian.Uint16(b))
		*s, b = string(b[2:2+n]), b[2+n:]
	}
	if h.class == classRelay && len(b) >= 4 {
		h.relayTo, b = int32(binary.BigEndian.Uint32(b)), b[4:]
	}
	if len(b) >= 4 {
		h.window = binary.BigEndian.Uint32(b)
	}
	if len(b) >= 5 && h.window > 0 && h.class == classData {
		h.lane = b[4]
	}
	if len(b) >= 7 {
		size, rest := int(binary.BigEndian.Uint16(b[5:])), b[7:]
		if size > len(rest) {
			return h, errMalformed
		}
		h.testimony = string(rest[:size])
	}
	return h, nil
}

func readHello(r io.Reader) (hello, error) {
	var n [4]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return hello{}, err
	}
	size := binary.BigEndian.Uint32(n[:])
	if size > maxHello || size < helloFixed {
		return hello{}, errors.New("transport: not a Balsa broker's handshake")
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return hello{}, err
	}
	return parseHello(b)
}

func (m *Mux) hello(class connClass, want int32) hello {
	return hello{
		low: protocolLow, high: protocolHigh, class: class, node: m.o.Node, incarnation: m.o.Incarnation,
		session: m.session, want: want, cluster: m.o.ClusterID(), ver: m.o.Version,
		features: requiredFeatures, window: uint32(m.o.MaxInFlightBytes),
		testimony: m.o.Witness.Testify(want),
	}
}

// dialHandshake performs the dialing side of the handshake, and returns the peer's hello.
func (m *Mux) dialHandshake(nc net.Conn, own hello) (hello, error) {
	want := own.want
	_ = nc.SetDeadline(time.Now().Add(m.o.HandshakeTimeout))
	defer func() { _ = nc.SetDeadline(time.Time{}) }()
	_, err := nc.Write(appendHello(nil, own))
	h := hello{}
	if err == nil {
		h, err = readHello(nc)
	}
	if _, secure := nc.(*encrypted); secure && err != nil {
		return hello{}, refusedTLS(err, "") // in TLS 1.3, a rejected client certificate shows only on the first read
	}
	if err != nil {
		return hello{}, fmt.Errorf("handshake: %w", err)
	}
	if h.node == want && m.acceptable(h) == nil { // a refusal has a testimony too
		if err := m.admit(h); err != nil {
			return h, err
		}
	}
	if h.high != 0 {
		return h, fmt.Errorf("%w by broker %d: %s", ErrRefused, h.node, h.text)
	}
	if h.low < protocolLow || h.low > protocolHigh {
		return h, fmt.Errorf("%w: broker %d chose protocol version %d", ErrRefused, h.node, h.low)
	}
	if err := m.acceptable(h); err != nil {
		return h, err
	}
	if h.node != want {
		return h, fmt.Errorf("%w: the address of broker %d belongs to broker %d", ErrRefused, want, h.node)
	}
	return h, checkRelease(h)
}

// acceptHandshake performs the accepting side of the handshake. The returned connection is encrypted if the peer began
// with TLS. If the peer asks this broker to relay the connection, the function onward is called before the response is
// sent.
func (m *Mux) acceptHandshake(nc net.Conn, onward func(node int32) error) (net.Conn, hello, error) {
	_ = nc.SetDeadline(time.Now().Add(m.o.HandshakeTimeout))
	defer func() { _ = nc.SetDeadline(time.Time{}) }()
	nc, r, err := m.secureFrom(nc)
	if err != nil {
		return nc, hello{node: -1}, err
	}
	h, err := readHello(r)
	if err != nil {
		return nc, hello{node: -1}, fmt.Errorf("handshake: %w", err)
	}
	if err := m.authenticate(nc, h.node); err != nil { // send the reason, but no details of this broker
		_, _ = nc.Write(appendHello(nil, hello{high: 1, class: h.class, node: m.o.Node, text: err.Error()}))
		return nc, h, err
	}
	switch {
	case h.low > protocolHigh || h.high < protocolLow:
		err = fmt.Errorf("%w: broker %d speaks protocol versions %d to %d, broker %d speaks %d to %d",
			ErrRefused, h.node, h.low, h.high, m.o.Node, protocolLow, protocolHigh)
	case h.class < classControl || h.class > classElection:
		err = fmt.Errorf("%w: unknown class of connection %d", ErrRefused, h.class)
	default:
		if h.want == m.o.Node && h.cluster != "" && h.cluster != m.o.ClusterID() {
			m.o.Witness.Claimed(h.node, h.cluster)
		}
		if err = m.acceptable(h); err == nil && h.want != m.o.Node {
			err = fmt.Errorf("%w: broker %d dialled broker %d, this is broker %d", ErrRefused, h.node, h.want, m.o.Node)
		}
		if err == nil {
			err = checkRelease(h)
		}
		if err == nil {
			err = m.checkDuplicate(h)
		}
		if err == nil {
			err = m.admit(h)
		}
		if err == nil && h.class == classRelay && h.relayTo != m.o.Node {
			err = onward(h.relayTo)
		}
	}
	answer := m.hello(h.class, h.node)
	answer.low, answer.high = min(h.high, protocolHigh), 0
	if err != nil {
		answer.high, answer.text = 1, err.Error()
	}
	if _, werr := nc.Write(appendHello(nil, answer)); werr != nil && err == nil {
		err = fmt.Errorf("handshake: %w", werr)
	}
	return nc, h, err
}

// errOlderPeer refuses a broker with which this version cannot share a cluster.
var errOlderPeer = fmt.Errorf("%w", ErrRefused)

// checkRelease refuses a peer that is older than the oldest supported release.
func checkRelease(h hello) error {
	if h.features&requiredFeatures == requiredFeatures && h.window > 0 {
		return nil
	}
	return fmt.Errorf("%w: broker %d runs a version older than 496b4d79 (%s): upgrade every broker to 496b4d79 first, "+
		"or stop all brokers before you start a later version", errOlderPeer, h.node, h.ver)
}

// OlderPeer returns an error that names the remedy if the last attempt to connect to some broker has found a version
// that is too old. Of several such brokers, it names the one with the lowest ID.
func (m *Mux) OlderPeer() error {
	m.mu.RLock()
	peers := maps.Clone(m.peers)
	m.mu.RUnlock()

	for _, node := range slices.Sorted(maps.Keys(peers)) {
		p := peers[node]
		p.mu.Lock()
		err := p.lastErr
		p.mu.Unlock()
		if errors.Is(err, errOlderPeer) {
			return err
		}
	}
	return nil
}

// errNotAdmitted is a refusal by the Witness.
var errNotAdmitted = fmt.Errorf("%w", ErrRefused)

// admit passes a peer's testimony to the Witness.
func (m *Mux) admit(h hello) error {
	if err := m.o.Witness.Admit(h.node, h.testimony); err != nil {
		return fmt.Errorf("%w: %w", errNotAdmitted, err)
	}
	return nil
}

// acceptable checks a peer's cluster ID and node ID against this broker's.
func (m *Mux) acceptable(h hello) error {
	if err := sameCluster(m.o.Node, m.o.ClusterID(), h.node, h.cluster); err != nil {
		return err
	}
	if h.node == m.o.Node && h.session != m.session {
		return fmt.Errorf("%w: node id %d is used twice, by the data dirs with incarnation %x and %x",
			ErrRefused, h.node, m.o.Incarnation, h.incarnation)
	}
	if h.node < 0 || h.node == m.o.Node {
		return fmt.Errorf("%w: node id %d cannot be a peer of broker %d", ErrRefused, h.node, m.o.Node)
	}
	return nil
}

func sameCluster(self int32, ours string, node int32, theirs string) error {
	if ours != "" && theirs != "" && ours != theirs {
		return fmt.Errorf("%w: broker %d belongs to cluster %s, broker %d to cluster %s", ErrRefused, self, ours, node, theirs)
	}
	return nil
}
