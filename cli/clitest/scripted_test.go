package clitest

import (
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// scriptedBroker is a fake Kafka broker. answer fills in the response to each request, one at a time, except for the
// discovery requests.
func scriptedBroker(t *testing.T, answer func(kmsg.Request, kmsg.Response)) commands {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	host, p, err := net.SplitHostPort(l.Addr().String())
	testkit.Must(t, err)
	port, err := strconv.Atoi(p)
	testkit.Must(t, err)
	turn := make(chan struct{}, 1)
	respond := func(req kmsg.Request) kmsg.Response {
		turn <- struct{}{}
		defer func() { <-turn }()
		resp := req.ResponseKind()
		switch resp := resp.(type) {
		case *kmsg.ApiVersionsResponse:
			for _, key := range []kmsg.Key{kmsg.ApiVersions, kmsg.Metadata, kmsg.FindCoordinator, kmsg.InitProducerID, kmsg.DescribeTransactions, kmsg.DescribeCluster} {
				k := kmsg.NewApiVersionsResponseApiKey()
				k.ApiKey, k.MaxVersion = int16(key), kmsg.RequestForKey(int16(key)).MaxVersion()
				resp.ApiKeys = append(resp.ApiKeys, k)
			}
		case *kmsg.MetadataResponse:
			b := kmsg.NewMetadataResponseBroker()
			b.NodeID, b.Host, b.Port = 1, host, int32(port)
			resp.Brokers, resp.ControllerID = append(resp.Brokers, b), 1
		case *kmsg.FindCoordinatorResponse:
			for _, key := range req.(*kmsg.FindCoordinatorRequest).CoordinatorKeys {
				c := kmsg.NewFindCoordinatorResponseCoordinator()
				c.Key, c.NodeID, c.Host, c.Port = key, 1, host, int32(port)
				resp.Coordinators = append(resp.Coordinators, c)
			}
		default:
			answer(req, resp)
		}
		return resp
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go serveKafka(c, respond)
		}
	}()
	return commands{t, l.Addr().String()}
}

// serveKafka answers the requests of a connection until it ends.
func serveKafka(c net.Conn, respond func(kmsg.Request) kmsg.Response) {
	defer c.Close()
	for {
		var size [4]byte
		if _, err := io.ReadFull(c, size[:]); err != nil {
			return
		}
		b := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(c, b); err != nil {
			return
		}
		req := kmsg.RequestForKey(int16(binary.BigEndian.Uint16(b)))
		if req == nil {
			return
		}
		req.SetVersion(int16(binary.BigEndian.Uint16(b[2:])))
		correlation, body := b[4:8], b[10:]
		if n := int16(binary.BigEndian.Uint16(b[8:])); n > 0 { // the client's id
			body = body[n:]
		}
		if req.IsFlexible() {
			body = body[1:] // no tags
		}
		if req.ReadFrom(body) != nil {
			return
		}
		resp := respond(req)
		resp.SetVersion(req.GetVersion())
		out := append(make([]byte, 4), correlation...)
		if req.IsFlexible() && req.Key() != int16(kmsg.ApiVersions) {
			out = append(out, 0)
		}
		out = resp.AppendTo(out)
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		if _, err := c.Write(out); err != nil {
			return
		}
	}
}
