package kafka

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
)

// TestHostileFrames: whatever a client sends, at worst its own connection is closed.
func TestHostileFrames(t *testing.T) {
	_, addr := startServer(t, newMetaNode(1), nil)
	size := func(n int32, rest ...byte) []byte {
		return append(binary.BigEndian.AppendUint32(nil, uint32(n)), rest...)
	}
	request := func(key, version int16, body ...byte) []byte {
		b := binary.BigEndian.AppendUint16(nil, uint16(key))
		b = binary.BigEndian.AppendUint16(b, uint16(version))
		b = append(b, 0, 0, 0, 1, 0xff, 0xff)
		b = append(b, body...)
		return size(int32(len(b)), b...)
	}
	for name, b := range map[string][]byte{
		"http":                 []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"tls":                  {0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3},
		"negative size":        size(-5),
		"huge size":            size(1<<31 - 1),
		"tiny size":            size(3, 1, 2, 3),
		"unknown api":          request(999, 0),
		"negative api":         request(-1, 0),
		"broker api":           request(4, 0),
		"old version":          request(1, 0),
		"new version":          request(3, 99),
		"negative version":     request(18, -1),
		"produce v2":           request(0, 2),
		"empty produce":        request(0, 9),
		"empty fetch":          request(1, 12),
		"cut metadata":         request(3, 1, 0, 0),
		"metadata array":       request(3, 1, 0x7f, 0xff, 0xff, 0xff),
		"produce array":        request(0, 3, 0xff, 0xff, 0, 1, 0, 0, 0, 1, 0x7f, 0xff, 0xff, 0xff),
		"fetch array":          request(1, 4, append(make([]byte, 17), 0x7f, 0xff, 0xff, 0xff)...),
		"long client id":       size(12, 0, 3, 0, 1, 0, 0, 0, 1, 0x7f, 0xff, 'x', 'y'),
		"large admin frame":    append(size(50<<20), request(3, 1, bytes.Repeat([]byte{0}, 100)...)[4:]...),
		"endless tags":         request(3, 9, 0xff, 0xff, 0xff, 0xff, 0x0f),
		"negative string":      request(3, 1, 0, 0, 0, 1, 0x80, 0),
		"half frame, then end": size(100, 0, 3, 0, 1, 0, 0, 0, 1),
	} {
		t.Run(name, func(t *testing.T) {
			c := dialRaw(t, addr)
			if _, err := c.Write(b); err != nil {
				t.Fatal(err)
			}
			if name == "half frame, then end" {
				_ = c.Conn.(*net.TCPConn).CloseWrite()
			}
			c.closed()
		})
	}
	// Other connections are unaffected.
	c := dialRaw(t, addr)
	if resp := c.ask(apiVersionsRequest(), 3).(*kmsg.ApiVersionsResponse); resp.ErrorCode != 0 {
		t.Fatal(resp.ErrorCode)
	}
}

// TestArrayBomb: an array of the most elements that a frame can claim takes bounded memory.
func TestArrayBomb(t *testing.T) {
	_, addr := startServer(t, newMetaNode(1), nil)
	b := binary.BigEndian.AppendUint32(nil, 0)
	b = append(b, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff)
	n := defaultMaxBytes - 64
	b = binary.BigEndian.AppendUint32(b, uint32(n))
	b = append(b, make([]byte, n)...)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	c := dialRaw(t, addr)
	if _, err := c.Write(b); err != nil {
		t.Fatal(err)
	}
	c.closed()
	runtime.ReadMemStats(&after)
	if grew := (after.TotalAlloc - before.TotalAlloc) >> 20; grew > 64 {
		t.Errorf("%d MiB", grew)
	}
}

// Frames that claim megabytes but never arrive do not affect other clients.
func TestStalledFramesHoldNobodyUp(t *testing.T) {
	_, addr := startServer(t, newMetaNode(1), nil)
	b := binary.BigEndian.AppendUint32(nil, 4<<20)
	b = append(b, 0, 14, 0, 0, 0, 0, 0, 1, 0xff, 0xff) // SyncGroup
	b = append(b, make([]byte, 2*readBuffer)...)
	for range 8 {
		if _, err := dialRaw(t, addr).Write(b); err != nil {
			t.Fatal(err)
		}
	}
	for range 20 { // the last of them is being read by now
		if resp := dialRaw(t, addr).ask(apiVersionsRequest(), 3).(*kmsg.ApiVersionsResponse); resp.ErrorCode != 0 {
			t.Fatal(resp.ErrorCode)
		}
	}
}

func TestConnectionLimits(t *testing.T) {
	s, addr := startServer(t, newMetaNode(1), map[string]string{"max.connections": "3"})
	var open []*rawConn
	for range 3 {
		c := dialRaw(t, addr)
		c.ask(apiVersionsRequest(), 0)
		open = append(open, c)
	}
	dialRaw(t, addr).closed()
	_ = open[0].Close()
	for s.listener.Connections() == 3 { // until the server noticed
		runtime.Gosched()
	}
	dialRaw(t, addr).ask(apiVersionsRequest(), 0)
}

func TestConnectionLimitPerIP(t *testing.T) {
	_, addr := startServer(t, newMetaNode(1), map[string]string{"max.connections.per.ip": "1"})
	c := dialRaw(t, addr)
	c.ask(apiVersionsRequest(), 0)
	dialRaw(t, addr).closed()
	c.ask(apiVersionsRequest(), 0)
}

func TestIdleConnectionIsClosed(t *testing.T) {
	_, addr := startServer(t, newMetaNode(1), map[string]string{"connections.max.idle.ms": "50"})
	c := dialRaw(t, addr)
	_, _ = c.Write(frameOf(apiVersionsRequest(), 0, 1)) // it may be idle for too long before that
	c.closed()
}

// Requests that exceed the memory budget wait, and are eventually served.
func TestBudget(t *testing.T) {
	_, addr := startServer(t, newMetaNode(1), map[string]string{
		"queued.max.request.bytes": "100000", "socket.request.max.bytes": "1500", "message.max.bytes": "1000",
		"balsa.connection.max.inflight.requests": strconv.Itoa(4),
	})
	done := make(chan struct{})
	for range 8 {
		go func() {
			defer func() { done <- struct{}{} }()
			c := dialRaw(t, addr)
			for range 50 {
				req := kmsg.NewPtrMetadataRequest()
				for range 20 {
					rt := kmsg.NewMetadataRequestTopic()
					name := string(bytes.Repeat([]byte{'x'}, 40))
					rt.Topic = &name
					req.Topics = append(req.Topics, rt)
				}
				c.ask(req, 4)
			}
		}()
	}
	for range 8 {
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Fatal("stuck")
		}
	}
	c := dialRaw(t, addr)
	_, _ = c.Write(binary.BigEndian.AppendUint32(nil, 1501))
	c.closed()
}

// Payloads from several clients that expand to gigabytes are rejected without using that memory. A timestamp lookup
// that reaches a large valid record does not buffer it either.
func TestProduceBombs(t *testing.T) {
	node, _, addr := startSolo(t, nil)
	topic := node.topic("t", 1, nil)
	bomb := func(zeros int) []byte {
		var head []byte
		head = binary.AppendVarint(head, int64(zeros)+1+1+1+1+int64(len(binary.AppendVarint(nil, int64(zeros))))+1)
		head = append(head, 0, 0, 0, 1) // attributes, deltas, null key
		head = binary.AppendVarint(head, int64(zeros))
		var buf bytes.Buffer
		w, err := zstd.NewWriter(&buf, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = w.Write(head)
		block := make([]byte, 1<<20)
		for range zeros >> 20 {
			_, _ = w.Write(block)
		}
		_, _ = w.Write([]byte{0}) // no headers
		_ = w.Close()
		b := batchOf(4, "x")[:record.HeaderSize]
		b = append(b, buf.Bytes()...)
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-record.Overhead))
		record.Batch(b).StampCRC()
		return b
	}
	small, large := bomb(96<<20), bomb(600<<20)
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	done := make(chan int16, 4)
	for range 4 {
		go func() {
			c := dialRaw(t, addr)
			done <- c.ask(produceRequest("t", topic.ID, -1, large), 9).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
		}()
	}
	for range 4 {
		if code := <-done; code != protocol.MessageTooLarge {
			t.Errorf("%s", protocol.ErrorName(code))
		}
	}
	c := dialRaw(t, addr)
	if p := c.ask(produceRequest("t", topic.ID, -1, small), 9).(*kmsg.ProduceResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 {
		t.Errorf("%+v", p)
	}
	if p := c.ask(listOffsets("t", 1, 0), 4).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.Offset != 0 {
		t.Errorf("%+v", p)
	}
	runtime.ReadMemStats(&after)
	if grew := int64(after.Sys-before.Sys) >> 20; grew > 64 {
		t.Errorf("the process grew by %d MiB", grew)
	}
}

// Requests queued behind a long-polling fetch use none of the other clients' budget, and are eventually served.
func TestBudgetBehindALongPoll(t *testing.T) {
	node, s, addr := startSolo(t, map[string]string{"queued.max.request.bytes": "4000000", "socket.request.max.bytes": "2000000"})
	quiet, busy := node.topic("quiet", 1, nil), node.topic("busy", 1, nil)
	metadata := kmsg.NewPtrMetadataRequest() // charged 64 times its size
	for i := range 1000 {
		rt := kmsg.NewMetadataRequestTopic()
		rt.Topic = new(fmt.Sprintf("%040d", i))
		metadata.Topics = append(metadata.Topics, rt)
	}
	for offset, x := range []struct {
		req     kmsg.Request
		version int16
	}{
		{metadata, 4},
		{produceRequest("busy", busy.ID, -1, batchOf(0, strings.Repeat("x", 900_000))), 9},
	} {
		const behind = 9
		greedy, other := dialRaw(t, addr), dialRaw(t, addr)
		poll := fetchOf("quiet", quiet.ID, int64(offset), 0)
		poll.MaxWaitMillis = math.MaxInt32
		greedy.send(poll, 13)
		sent, frames := make(chan error, 1), bytes.Repeat(frameOf(x.req, x.version, 1), behind)
		go func() {
			_, err := greedy.Write(frames)
			sent <- err
		}()
		for inFlight(s) == 0 {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(50 * time.Millisecond) // let the server read what has arrived
		_ = other.SetDeadline(time.Now().Add(20 * time.Second))
		other.ask(apiVersionsRequest(), 3)
		other.produce(busy, 0, "x")
		other.produce(quiet, 0, "wake")
		only(t, greedy.read(poll, 13))
		for range behind {
			greedy.read(x.req, x.version)
		}
		if err := <-sent; err != nil {
			t.Error(err)
		}
		_ = greedy.Close()
	}
}
