package server

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// unset is the value with which launch leaves a setting at its default.
const unset = "unset"

// launch starts a broker in this process and returns the address for its clients. It does not wait until the broker is
// ready. The tests of this package cannot use servertest, which imports it.
func launch(t *testing.T, set map[string]string) (string, *Server) {
	t.Helper()
	return launchIn(t, set, Environment{})
}

func launchIn(t *testing.T, set map[string]string, env Environment) (string, *Server) {
	t.Helper()
	static := loopback.Broker(t)
	address := strings.TrimPrefix(static["listeners"], "PLAINTEXT://")
	static["log.dirs"], static["balsa.log.level"] = filepath.Join(t.TempDir(), "data"), "error"
	maps.Copy(static, set)
	maps.DeleteFunc(static, func(_, value string) bool { return value == unset })
	b := testbed.Config(t, static)
	logger, tail := NewLogger(b, testbed.Log(t))
	s, err := StartIn(t.Context(), Options{Config: b, Logger: logger, Tail: tail}, env)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	})
	return address, s
}

func client(t *testing.T, address string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(address))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func readiness(t *testing.T, address string) (int, string) {
	t.Helper()
	resp, err := http.Get("http://" + address + "/readyz")
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, strings.TrimSpace(string(body))
}

// A broker stops being ready as soon as it is told to stop, including while it transfers leadership and serves its last
// requests.
func TestReadyEndsBeforeTheBrokerStops(t *testing.T) {
	t.Parallel()
	address, r := launch(t, map[string]string{"balsa.http.listen": "127.0.0.1:0"})
	if err := r.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := kadm.NewClient(client(t, address)).CreateTopic(t.Context(), 2, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	if code, body := readiness(t, r.HTTPAddress()); code != http.StatusOK {
		t.Fatalf("%d %s", code, body)
	}
	// A consumer whose fetch waits holds the stop up.
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	cl := client(t, address, kgo.ConsumeTopics("orders"))
	go cl.PollFetches(ctx)
	stopped := make(chan error, 1)
	r.stopping.Store(true) // the first thing that Stop does
	if code, body := readiness(t, r.HTTPAddress()); code != http.StatusServiceUnavailable || !strings.Contains(body, "stopping") {
		t.Errorf("while stopping: %d %s", code, body)
	}
	go func() { stopped <- r.Stop() }()
	for {
		select {
		case err := <-stopped:
			if err != nil {
				t.Error(err)
			}
			return
		default:
		}
		if code, body := readiness(t, r.HTTPAddress()); code == http.StatusOK {
			t.Fatalf("ready while it stops: %s", body)
		}
	}
}

// A broker that waits for its cluster is alive but not ready. It reports why, and accepts no clients.
func TestNotReadyWithoutACluster(t *testing.T) {
	t.Parallel()
	address, r := launch(t, map[string]string{"balsa.http.listen": "127.0.0.1:0", "balsa.bootstrap.expect": "3", "balsa.join": "127.0.0.1:1"})
	if code, body := readiness(t, r.HTTPAddress()); code != http.StatusServiceUnavailable || !strings.Contains(body, "no controller is known: 1 of 3 brokers needed to bootstrap the cluster are up; looking for 127.0.0.1:1") {
		t.Errorf("%d %s", code, body)
	}
	resp, err := http.Get("http://" + r.HTTPAddress() + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("alive: %s", resp.Status)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := r.WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("ready: %v", err)
	}
	if conn, err := net.DialTimeout("tcp", address, time.Second); err == nil {
		_ = conn.Close()
		t.Error("it takes clients")
	}
}

// A drained broker should get no new clients, although it serves its existing ones.
func TestNotReadyWhileDrained(t *testing.T) {
	t.Parallel()
	var nodes []*Server
	join := ""
	for id := range 2 {
		_, r := launch(t, map[string]string{
			"balsa.http.listen": "127.0.0.1:0", "node.id": strconv.Itoa(id + 1), "balsa.join": join, "balsa.bootstrap.expect": strconv.Itoa(1 - id),
		})
		join = r.GossipAddress()
		nodes = append(nodes, r)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, r := range nodes {
		if err := r.WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	for _, drain := range []bool{true, false} {
		if err := nodes[0].node.Load().Admin.Drain(ctx, 2, drain); err != nil {
			t.Fatal(err)
		}
		want := map[bool]int{true: http.StatusServiceUnavailable, false: http.StatusOK}[drain]
		for {
			code, body := readiness(t, nodes[1].HTTPAddress())
			if code == want && (!drain || strings.Contains(body, "balsa cluster undrain 2")) {
				break
			}
			select {
			case <-ctx.Done():
				t.Fatalf("drained %v: %d %s", drain, code, body)
			case <-time.After(time.Millisecond):
			}
		}
		if err := nodes[1].Ready(); err != nil {
			t.Errorf("it serves: %v", err)
		}
	}
}
