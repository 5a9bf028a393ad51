package gossip

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	stdlog "log"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// The first byte of a stream tells its kind. The first two are memberlist's.
const (
	streamEncrypted = 10 // followed by 4 bytes of length and an encrypted message
	streamError     = 13 // followed by a msgpack map with the key Error
	// streamToken begins a stream on which a new broker presents a join token.
	streamToken = 'J'
)

// maxStreamBytes is memberlist's limit on the state that two members exchange.
const maxStreamBytes = 20 << 20

// sealedTransport encrypts the traffic of memberlist. Unlike memberlist's own encryption, which has the same format, it
// can be turned on while gossip runs.
type sealedTransport struct {
	memberlist.Transport
	keys    func() Keys
	onToken func(net.Conn) // may be nil
	log     *stdlog.Logger

	packets  chan *memberlist.Packet
	streams  chan net.Conn
	done     chan struct{} // closed by Shutdown
	shutdown func() error
}

// newSealedTransport takes ownership of the transport inner.
func newSealedTransport(
	inner memberlist.Transport, keys func() Keys, onToken func(net.Conn), log *stdlog.Logger,
) *sealedTransport {
	t := &sealedTransport{
		Transport: inner, keys: keys, onToken: onToken, log: log,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), done: make(chan struct{}),
	}
	t.shutdown = sync.OnceValue(func() error {
		defer close(t.done) // the inner transport waits until its last packet has been taken
		return inner.Shutdown()
	})
	go t.forwardPackets()
	go t.forwardStreams()
	return t
}

// listen opens the TCP and UDP sockets of gossip. If the configured port is 0, it stores the chosen port in ml.
func listen(ml *memberlist.Config) (memberlist.Transport, error) {
	config := &memberlist.NetTransportConfig{BindAddrs: []string{ml.BindAddr}, BindPort: ml.BindPort, Logger: ml.Logger}
	for attempt := 1; ; attempt++ {
		t, err := memberlist.NewNetTransport(config)
		if err == nil {
			if ml.BindPort == 0 {
				ml.BindPort = t.GetAutoBindPort()
				ml.AdvertisePort = ml.BindPort
			}
			return t, nil
		}

		// The port that the kernel has chosen for TCP may be in use for UDP.
		const attempts = 10
		if ml.BindPort != 0 || attempt == attempts || !strings.Contains(err.Error(), "address already in use") {
			return nil, err
		}
	}
}

func (t *sealedTransport) Shutdown() error                     { return t.shutdown() }
func (t *sealedTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *sealedTransport) StreamCh() <-chan net.Conn           { return t.streams }

func (t *sealedTransport) WriteTo(packet []byte, addr string) (_ time.Time, err error) {
	if keys := t.keys(); keys.Send {
		if packet, err = keys.seal(nil, packet, nil); err != nil {
			return time.Time{}, err
		}
	}
	return t.Transport.WriteTo(packet, addr)
}

func (t *sealedTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	nc, err := t.Transport.DialTimeout(addr, timeout)
	if err != nil {
		return nil, err
	}
	return &sealedStream{Conn: nc, t: t}, nil
}

func (t *sealedTransport) forwardPackets() {
	for {
		select {
		case <-t.done:
			return
		case p := <-t.Transport.PacketCh():
			if !t.openPacket(p) {
				continue
			}
			select {
			case t.packets <- p:
			case <-t.done:
			}
		}
	}
}

// openPacket decrypts a packet in place, and reports whether memberlist may read it.
func (t *sealedTransport) openPacket(p *memberlist.Packet) bool {
	keys := t.keys()
	message, err := keys.open(p.Buf, nil)
	switch {
	case err == nil:
		p.Buf = message
	case keys.Require:
		t.log.Printf("[ERR] memberlist: Decrypt packet failed: %v %s", err, memberlist.LogAddress(p.From))
		return false
	}
	return true
}

func (t *sealedTransport) forwardStreams() {
	for {
		select {
		case <-t.done:
			return
		case nc := <-t.Transport.StreamCh():
			select {
			case t.streams <- &sealedStream{Conn: nc, t: t, inbound: true}:
			case <-t.done:
				_ = nc.Close()
			}
		}
	}
}

// sealedStream is a stream of memberlist, which carries one message in each direction, each written in one call.
type sealedStream struct {
	net.Conn
	t       *sealedTransport
	inbound bool

	message io.Reader // the peer's message; nil before the first Read
	err     error     // why there is no message
}

func (s *sealedStream) Write(message []byte) (int, error) {
	keys := s.t.keys()
	if !keys.Send {
		return s.Conn.Write(message)
	}
	header := binary.BigEndian.AppendUint32([]byte{streamEncrypted}, uint32(len(message)+cipherOverhead))
	sealed, err := keys.seal(slices.Clone(header), message, header)
	if err == nil {
		_, err = s.Conn.Write(sealed)
	}
	if err != nil {
		return 0, err
	}
	return len(message), nil
}

func (s *sealedStream) Read(p []byte) (int, error) {
	if s.message == nil && s.err == nil {
		s.message, s.err = s.receive()
	}
	if s.err != nil {
		return 0, s.err
	}
	return s.message.Read(p)
}

// receive reads as much as it needs to authenticate the peer's message, and returns the message in plain text.
func (s *sealedStream) receive() (io.Reader, error) {
	header := make([]byte, 5)
	if _, err := io.ReadFull(s.Conn, header[:1]); err != nil {
		return nil, err
	}
	keys := s.t.keys()
	switch kind := header[0]; {
	case kind == streamToken && s.inbound && s.t.onToken != nil:
		s.t.onToken(s.Conn)
		return nil, io.EOF
	case kind != streamEncrypted && keys.Require:
		return nil, s.refuse(errNotEncrypted)
	case kind != streamEncrypted || len(keys.All) == 0: // without keys, memberlist explains the problem
		return io.MultiReader(bytes.NewReader(header[:1]), s.Conn), nil
	}

	// The buffer grows with the bytes that arrive, not with the length that a stranger announces.
	if _, err := io.ReadFull(s.Conn, header[1:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(header[1:])
	if size > maxStreamBytes {
		return nil, fmt.Errorf("an encrypted message of %d bytes exceeds the limit", size)
	}
	var sealed bytes.Buffer
	if _, err := io.CopyN(&sealed, s.Conn, int64(size)); err != nil {
		return nil, err
	}
	message, err := keys.open(sealed.Bytes(), header)
	if err != nil {
		return nil, s.refuse(err)
	}
	return bytes.NewReader(message), nil
}

// refuse tells the peer of an inbound stream why its message is refused, and returns the reason.
func (s *sealedStream) refuse(reason error) error {
	if !s.inbound {
		return reason
	}

	// The rest of the message is discarded, because closing a socket with unread data would reset it.
	response := bytes.NewBuffer([]byte{streamError})
	if codec.NewEncoder(response, &metaHandle).Encode(map[string]string{"Error": reason.Error()}) == nil {
		go func() { _, _ = io.CopyN(io.Discard, s.Conn, maxStreamBytes) }() // ends when memberlist closes the stream
		_, _ = s.Write(response.Bytes())
	}
	return reason
}

// DialToken opens a stream on which a new broker presents a join token. If t is nil, it uses TCP.
func DialToken(t memberlist.Transport, address string, timeout time.Duration) (nc net.Conn, err error) {
	if t == nil {
		nc, err = net.DialTimeout("tcp", address, timeout)
	} else {
		nc, err = t.DialTimeout(address, timeout)
	}
	if err != nil {
		return nil, err
	}
	if _, err := nc.Write([]byte{streamToken}); err != nil {
		_ = nc.Close()
		return nil, err
	}
	return nc, nil
}
