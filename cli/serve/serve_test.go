package serve

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server"
)

// The printed console address is for a local browser, which cannot use a wildcard.
func TestFromHere(t *testing.T) {
	for address, want := range map[string]string{
		"[::]:9644":        "127.0.0.1:9644",
		"0.0.0.0:9644":     "127.0.0.1:9644",
		"10.1.2.3:9644":    "10.1.2.3:9644",
		"[fe80::1]:9644":   "[fe80::1]:9644",
		"broker-1:9644":    "broker-1:9644",
		"not an address":   "not an address",
		"127.0.0.1:123456": "127.0.0.1:123456",
	} {
		if got := localAddress(address); got != want {
			t.Errorf("fromHere(%q) = %q, want %q", address, got, want)
		}
	}
}

// serve refuses to run on a system where acknowledged records could be lost, and suggests balsa dev.
func TestServable(t *testing.T) {
	for _, system := range []string{"linux", "darwin"} {
		if err := checkPlatform(system); err != nil {
			t.Errorf("%s: %v", system, err)
		}
	}
	if err := checkPlatform("windows"); err == nil || base.ExitCode(err) != base.ExitUsage || !strings.Contains(err.Error(), "balsa dev") {
		t.Errorf("windows: %v", err)
	}
}

// While balsa dev stops, it logs errors but no warnings about missing brokers.
func TestDevStopsWithoutWarnings(t *testing.T) {
	b, err := config.NewBroker(map[string]string{"balsa.log.level": "warn"})
	testkit.Must(t, err)
	var out bytes.Buffer
	o := server.Options{Config: b}
	o.Logger, o.Tail = server.NewLogger(b, &out)
	o.Logger.Warn("before")
	silenceWarnings([]server.Options{o})
	o.Logger.Warn("Broker is down")
	o.Logger.Error("a disk fails")
	if s := out.String(); !strings.Contains(s, "before") || strings.Contains(s, "is down") ||
		!strings.Contains(s, "a disk fails") {
		t.Error(s)
	}
}

// Journals and container logs get one line, not the first steps for a person.
func TestReadyInOneLineWithoutTerminal(t *testing.T) {
	for name, print := range map[string]func(w *bytes.Buffer){
		"serve": func(w *bytes.Buffer) { printReady(w, config.Default(), "127.0.0.1:9644", "") },
		"dev":   func(w *bytes.Buffer) { printDevReady(w, nil, "data", "") },
	} {
		var out bytes.Buffer
		if print(&out); strings.Count(out.String(), "\n") != 1 || !strings.Contains(out.String(), "is ready") {
			t.Errorf("%s:\n%s", name, out.String())
		}
	}
}

// listenersOf resolves listener flags as serve does.
func listenersOf(t *testing.T, listen, advertise string) ([]server.Listener, error) {
	t.Helper()
	static := map[string]string{}
	var own []string
	if listen != "" {
		v, err := nameListeners("kafka-listen", listen, defaultListener, nil)
		if err != nil {
			return nil, err
		}
		static["listeners"], own = v, []string{"listeners=" + v}
	}
	if advertise != "" {
		v, err := nameListeners("kafka-advertise", advertise, defaultListener, own)
		if err != nil {
			return nil, err
		}
		static["advertised.listeners"] = v
	}
	b, err := config.NewBroker(static)
	if err != nil {
		return nil, err
	}
	a, err := server.AddressesOf(b)
	return a.Kafka, err
}

func TestListeners(t *testing.T) {
	var many []string
	for i := range 33 {
		many = append(many, fmt.Sprintf("L%d://h:%d", i, 9000+i))
	}

	for _, c := range []struct {
		name, listen, advertise string
		want                    []server.Listener
		refused                 string
	}{
		{name: "default", want: []server.Listener{{Name: "PLAINTEXT", Listen: "127.0.0.1:9092", Advertise: "127.0.0.1:9092"}}},
		{name: "own address", listen: "10.0.0.1:9092", want: []server.Listener{{Name: "PLAINTEXT", Listen: "10.0.0.1:9092", Advertise: "10.0.0.1:9092"}}},
		{
			name: "wildcard", listen: "0.0.0.0:9092", advertise: "broker-1:9092",
			want: []server.Listener{{Name: "PLAINTEXT", Listen: "0.0.0.0:9092", Advertise: "broker-1:9092"}},
		},
		{
			name: "two", listen: "INTERNAL://broker-1:9092,EXTERNAL://:19092", advertise: "EXTERNAL://127.0.0.1:19092",
			want: []server.Listener{{Name: "INTERNAL", Listen: "broker-1:9092", Advertise: "broker-1:9092"}, {Name: "EXTERNAL", Listen: ":19092", Advertise: "127.0.0.1:19092"}},
		},
		{
			name: "one with a name", listen: "X://[::]:9092", advertise: "h:1",
			want: []server.Listener{{Name: "X", Listen: "[::]:9092", Advertise: "h:1"}},
		},
		{name: "wildcard alone", listen: "0.0.0.0:9092", refused: "add --kafka-advertise"},
		{name: "wildcard v6", listen: "[::]:9092", refused: "add --kafka-advertise"},
		{name: "empty host", listen: ":9092", refused: "add --kafka-advertise"},
		{name: "advertised wildcard", listen: "0.0.0.0:9092", advertise: "0.0.0.0:9092", refused: "wildcard"},
		{name: "advertised port 0", listen: "0.0.0.0:9092", advertise: "h:0", refused: "port 0"},
		{name: "too many", listen: strings.Join(many, ","), refused: "33 listeners"},
		{name: "several without names", listen: "a:1,b:2", refused: "needs a name"},
		{name: "name twice", listen: "A://a:1,A://b:2", refused: "twice"},
		{name: "no such listener", listen: "A://a:1", advertise: "B://b:2", refused: "no listener called B"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := listenersOf(t, c.listen, c.advertise)
			if c.refused != "" {
				if err == nil || !strings.Contains(err.Error(), c.refused) {
					t.Fatalf("got %v, %v; want an error with %q", got, err, c.refused)
				}
				return
			}
			if err != nil || len(got) != len(c.want) {
				t.Fatalf("got %v, %v", got, err)
			}
			for i := range got {
				if got[i] != c.want[i] {
					t.Errorf("listener %d: got %v, want %v", i, got[i], c.want[i])
				}
			}
		})
	}
}

func TestParseSize(t *testing.T) {
	for s, want := range map[string]int64{
		"512MiB": 512 << 20, "1GiB": 1 << 30, "400M": 400 << 20, "134217728": 128 << 20, "1.5G": 3 << 29, "100MB": 100_000_000,
		"5": 0, "x": 0, "12QiB": 0, "-1G": 0, "": 0,
	} {
		got, err := parseSize(s)
		if got != want || (err != nil) != (want == 0) {
			t.Errorf("%q: got %d, %v; want %d", s, got, err, want)
		}
	}
}
