//go:build unix

package kafka

import (
	"crypto/tls"
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol/record"
)

// BenchmarkTLS compares connections with and without TLS. cpu-us/op is the CPU time of both client and broker.
func BenchmarkTLS(b *testing.B) {
	plainNode, _, plain := startSolo(b, nil)
	tlsNode, encrypted, client := encryptedSolo(b, nil)
	kinds := []struct {
		name string
		node *soloNode
		dial func() (net.Conn, error)
	}{
		{"plain", plainNode, func() (net.Conn, error) { return net.Dial("tcp", plain) }},
		{"tls", tlsNode, func() (net.Conn, error) { return tls.Dial("tcp", encrypted, client) }},
	}
	for _, k := range kinds {
		b.Run("connect/"+k.name, func(b *testing.B) {
			measure(b, func() {
				nc, err := k.dial()
				if err != nil {
					b.Fatal(err)
				}
				_ = nc.Close()
			})
		})
	}
	for _, size := range []struct{ records, bytes int }{{1, 100}, {5000, 100}, {500, 1024}} {
		for _, k := range kinds {
			name := fmt.Sprintf("%dx%dB", size.records, size.bytes)
			topic := k.node.topic(name, 1, map[string]string{"flush.policy": "replicated"})
			nc, err := k.dial()
			if err != nil {
				b.Fatal(err)
			}
			c := &rawConn{t: b, Conn: nc}
			batch := record.Builder{}
			for range size.records {
				batch.Add(1_700_000_000_000, nil, make([]byte, size.bytes))
			}
			produce := frameOf(produceRequest(name, topic.ID, -1, batch.Build()), 9, 1)
			ask := func(frame []byte) []byte {
				if _, err := c.Write(frame); err != nil {
					b.Fatal(err)
				}
				_, body := c.frame()
				return body
			}
			b.Run("produce/"+name+"/"+k.name, func(b *testing.B) {
				b.SetBytes(int64(len(produce)))
				measure(b, func() {
					resp := kmsg.NewPtrProduceResponse()
					resp.SetVersion(9)
					if err := resp.ReadFrom(ask(produce)[1:]); err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
						b.Fatal(err, resp)
					}
				})
			})
			fetch := frameOf(fetchOf(name, topic.ID, 0, 0), 13, 1)
			b.Run("fetch/"+name+"/"+k.name, func(b *testing.B) {
				b.SetBytes(int64(len(ask(fetch))))
				measure(b, func() { ask(fetch) })
			})
			_ = nc.Close()
		}
	}
}

func measure(b *testing.B, f func()) {
	before := cpuTime()
	for b.Loop() {
		f()
	}
	b.ReportMetric(float64(cpuTime()-before)/float64(b.N)/1e3, "cpu-us/op")
}

func cpuTime() int64 {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return r.Utime.Nano() + r.Stime.Nano()
}
