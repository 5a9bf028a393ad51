//go:build integration && linux

package integration

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// firstUser writes a file for balsa.first.users.location.
func firstUser(t *testing.T, name, password string) string {
	t.Helper()
	c := auth.NewCredential(meta.ScramSHA256, password)
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	file := filepath.Join(t.TempDir(), "users")
	testkit.Must(t, os.WriteFile(file, fmt.Appendf(nil, "%s:SCRAM-SHA-256:%d:%s:%s:%s\n", name, c.Iterations, encode(c.Salt), encode(c.StoredKey), encode(c.ServerKey)), 0o600))
	return file
}

// TestGuests: 10,000 connections from 100 addresses that never log in take little memory, and nobody else's place.
func TestGuests(t *testing.T) {
	const addresses, each = 100, 100
	c := harness.StartForTest(t, harness.Options{
		Nodes: 1, Set: []string{"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "balsa.first.users.location=" + firstUser(t, "alice", "right")},
	})
	n := c.Nodes[0]
	var longest time.Duration
	var all []time.Duration
	login := func() {
		t.Helper()
		began := time.Now()
		cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr), kgo.SASL(scram.Auth{User: "alice", Pass: "right"}.AsSha256Mechanism()), kgo.RequestRetries(0))
		testkit.Must(t, err)
		defer cl.Close()
		if err := cl.Ping(deadline(t, time.Minute)); err != nil {
			t.Errorf("a client that logs in: %v", err)
		}
		longest = max(longest, time.Since(began))
		all = append(all, time.Since(began))
	}
	report := func(phase string) {
		slices.Sort(all)
		t.Logf("%s: %d logins, median %v, slowest %v", phase, len(all), all[len(all)/2].Round(time.Millisecond), all[len(all)-1].Round(time.Millisecond))
		all = nil
	}
	for range 20 {
		login()
	}
	report("alone")
	before, peak := rssMiB(t, n), 0

	// What they say: nothing, half a frame, a frame that fits no buffer, endless requests of the one kind that is answered.
	words := [][]byte{nil, {0, 0, 0, 100, 0, 18}, append([]byte{0, 0, 0xf0, 0, 0, 18, 0, 0}, make([]byte, 0xef00)...), {0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff}}
	var strangers sync.WaitGroup
	ctx, cancel := context.WithCancel(deadline(t, 2*time.Minute))
	done := make(chan struct{})
	for a := range addresses {
		strangers.Go(func() {
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(a+1))}}
			for i := range each {
				nc, err := d.DialContext(ctx, "tcp", n.KafkaAddr)
				if err != nil {
					continue // the broker's queue of new connections is full
				}
				context.AfterFunc(ctx, func() { _ = nc.Close() })
				_, _ = nc.Write(words[i%len(words)])
			}
		})
	}
	go func() { strangers.Wait(); close(done) }()
	for dialing := true; dialing; {
		select {
		case <-done:
			dialing = false
		default:
		}
		login()
		peak = max(peak, rssMiB(t, n))
	}
	report("while they connect")
	for range 20 { // while they are all there
		login()
		peak = max(peak, rssMiB(t, n))
	}
	report("while they are there")
	cancel()
	t.Logf("RSS %d MiB before, %d at most; the slowest login took %v", before, peak, longest.Round(time.Millisecond))
	if peak-before >= 100 {
		t.Errorf("RSS grew from %d to %d MiB", before, peak)
	}
	if longest > 10*time.Second { // a stall, not a figure: this machine may be busy
		t.Errorf("a login took %v", longest)
	}
}
