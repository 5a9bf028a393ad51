//go:build integration

package doors

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
	"github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// A probe is one attempt of a stranger. It reports whether the port has served it.
type probe struct {
	protocol, attempt string
	admitted          func(*testing.T, net.Conn) bool
}

// probes try to learn a name, to read and to write in every protocol.
func probes() []probe {
	fetch, produce := kmsg.NewPtrFetchRequest(), kmsg.NewPtrProduceRequest()
	fetch.Version, produce.Version, produce.Acks = 4, 3, 1
	all := []probe{
		kafkaProbe(&kmsg.MetadataRequest{Version: 1}), kafkaProbe(fetch), kafkaProbe(produce),
		rocketMQProbe(rocketmq.GetAllTopics),
		rocketMQProbe(rocketmq.SendMessage, rocketmqtest.SendFields("orders", 0)...),
		rocketMQProbe(rocketmq.PullMessage, rocketmqtest.PullFields("group", "orders", 0, 0)...),
		grpcProbe("QueryRoute", &messaging.QueryRouteRequest{Topic: rocketmqtest.Name("orders")}),
		grpcProbe("SendMessage", &messaging.SendMessageRequest{
			Messages: []*messaging.Message{rocketmqtest.Message("orders", "x")},
		}),
		grpcProbe("ReceiveMessage", rocketmqtest.ReceiveRequest("group", "orders", time.Second, 0)),
		{"amqp", "0-9-1 as guest", func(_ *testing.T, nc net.Conn) bool {
			login := []rabbit.Authentication{&rabbit.PlainAuth{Username: "guest", Password: "guest"}}
			c, err := rabbit.Open(nc, rabbit.Config{SASL: login, Vhost: "/", Locale: "en_US"})
			return err == nil && c.Close() == nil
		}},
		{"amqp", "1.0 without a login", func(_ *testing.T, nc net.Conn) bool {
			_, err := amqp10test.Open(nc, amqp10test.Options{})
			return err == nil
		}},
		{"zeromq", "PUSH without a login", func(t *testing.T, nc net.Conn) bool {
			_, err := zmtptest.Handshake(t, nc, zmtptest.Options{Type: "PUSH"})
			return err == nil
		}},
		httpProbe("registry", "GET /subjects"), httpProbe("http", "PUT /api/vhosts/stranger"),
	}
	for path := range strings.FieldsSeq(`/metrics /v1/cluster /v1/metadata /v1/log /v1/console/topics /api/users
		/api/definitions /api/queues /registry/subjects`) {
		all = append(all, httpProbe("http", "GET "+path))
	}
	return all
}

// kafkaProbe counts any response, because a closed port ends the connection instead.
func kafkaProbe(request kmsg.Request) probe {
	const correlation = 0x5ca1ab1e
	return probe{"kafka", kmsg.NameForKey(request.Key()), func(_ *testing.T, nc net.Conn) bool {
		_, _ = nc.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, correlation))
		var head [8]byte
		_, err := io.ReadFull(nc, head[:])
		return err == nil && binary.BigEndian.Uint32(head[4:]) == correlation
	}}
}

func rocketMQProbe(code rocketmq.Code, fields ...rocketmq.Field) probe {
	return probe{"rocketmq", fmt.Sprint("request ", code), func(t *testing.T, nc net.Conn) bool {
		_, _ = nc.Write((&rocketmq.Command{Code: code, Opaque: 7, Fields: fields}).Append(nil))
		in := bufio.NewReader(nc)
		prefix, err := in.Peek(rocketmq.PrefixSize)
		if err != nil {
			return false
		}
		size, err := rocketmq.FrameSize(prefix)
		if err != nil || size > 1<<20 {
			return false
		}
		var response rocketmq.Command
		frame := make([]byte, size)
		_, err = io.ReadFull(in, frame)
		return err == nil && response.Decode(frame) == nil && response.Opaque == 7 &&
			response.Code != rocketmq.NoPermission
	}}
}

// grpcProbe counts any status but that for a missing login.
func grpcProbe(method string, request messaging.Payload) probe {
	return probe{"grpc", method, func(t *testing.T, nc net.Conn) bool {
		client := rocketmqtest.NewGRPC(func(context.Context) (net.Conn, error) { return struct{ net.Conn }{nc}, nil })
		frame, _ := messaging.Append(nil, request) // Its texts are UTF-8.
		response, err := client.Open(t.Context(), method, bytes.NewReader(frame))
		if err != nil {
			return false
		}
		defer response.Close()
		var first messaging.StatusResponse
		return response.Next(&first) == nil && first.Status.Code != messaging.Unauthorized
	}}
}

func httpProbe(protocol, route string) probe {
	return probe{protocol, route, func(_ *testing.T, nc net.Conn) bool {
		_, _ = fmt.Fprintf(nc, "%s HTTP/1.1\r\nHost: %s\r\nContent-Length: 0\r\n\r\n", route, nc.RemoteAddr())
		response, err := http.ReadResponse(bufio.NewReader(nc), nil)
		if err != nil {
			return false
		}
		_ = nc.Close()
		_ = response.Body.Close()
		return response.StatusCode < http.StatusMultipleChoices
	}}
}

// try runs a probe with and without TLS. A slow machine can make it miss an open port, but not report one.
func (p probe) try(t *testing.T, address string) bool {
	for _, encrypted := range []bool{false, true} {
		nc, err := net.Dial("tcp", address)
		if err != nil {
			t.Errorf("connecting to the listening socket %s: %v", address, err)
			return false
		}
		limit := time.AfterFunc(2*time.Second, func() { _ = nc.Close() })
		upper := nc
		if encrypted {
			upper = tls.Client(nc, &tls.Config{InsecureSkipVerify: true})
		}
		admitted := p.admitted(t, upper)
		limit.Stop()
		_ = nc.Close()
		if admitted {
			return true
		}
	}
	return false
}
