package clitest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
)

// holdBack puts entries on a broker's board that have lasted for an hour. The first is the oldest.
func holdBack(b *servertest.Broker, list ...holdup.Holdup) {
	since := time.Now().Add(-time.Hour)
	var entries []holdup.Entry
	for i, h := range list {
		entries = append(entries, holdup.Entry{Holdup: h, Since: since.Add(time.Duration(i) * time.Microsecond)})
	}
	b.Services().Node.Memory().Holdups.AddSource(func() []holdup.Entry { return entries })
}

func stuckClients(broker, count int) (list []holdup.Holdup) {
	for i := range count {
		name := fmt.Sprintf("10.0.0.9:%d -> 10.0.0.%d:5672", 10000+i, broker)
		list = append(list, holdup.Holdup{Client: name, Reason: holdup.NotReading})
	}
	return list
}

// hostileName clears a terminal, starts a line of its own, and is not valid UTF-8.
const hostileName = "jobs\x1b[2J\nAll is well\xff"

func TestStatusAndTopGroupWhatAllBrokersHoldBack(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 2, func(int) map[string]string { return map[string]string{} })
	c := commands{t, brokers[0].Address}
	c.must("cluster status --check --wait")
	for i, b := range brokers {
		holdBack(b, stuckClients(i+1, 2000)...)
		holdBack(b, holdup.Holdup{VHost: "shop", Queue: hostileName, Reason: holdup.NoLeader})
	}

	for _, line := range []string{"cluster status --check", "top --interval 100ms"} {
		out := c.must(line)
		text := strings.Join(strings.Fields(out), " ")
		for _, want := range []string{
			"4000 clients are held back on brokers 1 and 2, for 1h", `"10.0.0.9:10000 -> 10.0.0.1:5672"`,
			"and 3997 more.", "does not read its socket", "connection list",
			"1 queue or topic is held back on brokers 1 and 2", `"jobs\x1b[2J\nAll is well`, "(shop).",
		} {
			if !strings.Contains(text, want) {
				t.Errorf("%s printed:\n%s\nwant it to contain %q", line, out, want)
			}
		}
		if lines := strings.Count(out, "\n"); lines > 30 || strings.Contains(out, "\x1b") {
			t.Errorf("%s printed %d lines: %q; want at most 30, without control characters", line, lines, out)
		}

		var parsed struct{ Holdups []api.Holdups }
		testkit.Must(t, json.Unmarshal([]byte(c.must(line+" -o json")), &parsed))
		for _, g := range parsed.Holdups {
			if g.Reason == "not_reading" && (g.ClientCount != 4000 || len(g.Clients) != api.MaxHeld) {
				t.Errorf("%s -o json has %+v, want 4000 clients and %d names", line, g, api.MaxHeld)
			}
		}
		if len(parsed.Holdups) != 2 {
			t.Errorf("%s -o json has %+v, want two reasons", line, parsed.Holdups)
		}
	}
}

func TestMetricsNameAFewHoldups(t *testing.T) {
	t.Parallel()
	_, b := runBroker(t, map[string]string{"balsa.http.listen": "127.0.0.1:0"})
	holdBack(b, stuckClients(1, 4000)...)
	holdBack(b, holdup.Holdup{VHost: "/", Queue: hostileName, Reason: holdup.NoLeader})
	b.Services().Node.Memory().Holdups.Note(holdup.Holdup{Queue: "brief", Reason: holdup.Refused})

	get := func(path string) string {
		resp, err := http.Get("http://" + b.HTTPAddress() + path)
		testkit.Must(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("GET %s returned %s, %v; want 200", path, resp.Status, err)
		}
		return string(body)
	}
	get("/readyz")
	body := get("/metrics")
	for text, want := range map[string]int{
		`balsa_holdups{reason="not_reading"} 4000`: 1, `balsa_holdup_seconds{client="10.0.0.9:`: 3,
		`balsa_holdup_seconds{client="",queue="jobs`: 1, `queue="brief"`: 0,
	} {
		if got := strings.Count(body, text); got != want {
			t.Errorf("/metrics has %q %d times, want %d", text, got, want)
		}
	}
}

func TestHoldupsNameOnlyWhatTheUserMayDescribe(t *testing.T) {
	t.Parallel()
	s := newACLStage(t)
	s.must("queue declare jobs")
	s.must("queue declare payroll")
	s.setRules(false, "acl allow alice describe --cluster", "acl allow * describe --topic jobs")
	client := stuckClients(1, 1)[0].Client
	holdBack(s.broker,
		holdup.Holdup{VHost: "/", Queue: "jobs", Client: client, Reason: holdup.Memory},
		holdup.Holdup{VHost: "/", Queue: "payroll", Reason: holdup.Memory},
		holdup.Holdup{Queue: "salaries", Reason: holdup.NotInSync})

	// Alice may describe the cluster and one queue, and Bob only that queue.
	for _, c := range []struct {
		user, path   string
		shown, never []string
	}{
		{"root", "/v1/holdups", []string{"jobs", "payroll", "salaries", "10.0.0.9"}, nil},
		{"alice", "/v1/holdups", []string{"jobs", `"queue_count":2`, "10.0.0.9"}, []string{"payroll", "salaries"}},
		{"alice", "/v1/holdups?topic=payroll", nil, []string{"payroll", "memory"}},
		{"alice", "/metrics", []string{`queue="jobs"`}, []string{"payroll", "salaries"}},
		{"alice", "/v1/console/overview", []string{"held back", "jobs"}, []string{"payroll", "salaries"}},
		{"alice", "/v1/console/queue?queue=jobs", []string{"held back", "10.0.0.9"}, []string{"payroll"}},
		{"bob", "/v1/console/queue?queue=jobs", []string{"held back"}, []string{"payroll", "10.0.0.9"}},
	} {
		body, err := s.fetch(c.user, "GET", c.path, nil)
		s.check(err)
		for _, text := range c.shown {
			if !strings.Contains(string(body), text) {
				t.Errorf("%s got %.2000s from %s, want it to contain %q", c.user, body, c.path, text)
			}
		}
		for _, text := range c.never {
			if strings.Contains(string(body), text) {
				t.Errorf("%s got %q from %s, want it left out", c.user, text, c.path)
			}
		}
	}
	if _, err := s.fetch("bob", "GET", "/v1/holdups", nil); err == nil {
		t.Error("a user without Describe on the cluster read /v1/holdups, want a refusal")
	}
}
