package gossip

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// key is a valid line of a key file.
func key(b byte, size int) string {
	return base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{b}, size))
}

func keyFile(t *testing.T, lines ...string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "gossip.keys")
	writeKeys(t, name, lines...)
	return name
}

func writeKeys(t *testing.T, name string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(name+".new", []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(name+".new", name); err != nil {
		t.Fatal(err)
	}
}

func TestParseKeys(t *testing.T) {
	a, b, c := key('a', 16), key('b', 24), key('c', 32)
	many := make([]string, maxKeys+1)
	for i := range many {
		many[i] = key(byte(i), 16)
	}
	for _, test := range []struct {
		name, file string
		want       string // first byte of each key
		err        string
	}{
		{"all sizes", a + "\n" + b + "\n" + c, "abc", ""},
		{"byte-order mark, CRLF, blank lines, comments, spaces", "\ufeff# old and new\r\n\r\n " + a + " # of May\r\n\t" + b + "\r\n", "ab", ""},
		{"a key twice", a + "\n" + b + "\n" + a, "ab", ""},
		{"nothing", "\n# " + a, "", "there is no key"},
		{"no base64", a + "\nsecret!\n", "", "line 2 is not a key"},
		{"a short key", "\n" + key('s', 15), "", "line 2 is not a key"},
		{"too many", strings.Join(many, "\n"), "", "there are 17 keys"},
		{"binary", "\x00\x01\x02\xff", "", "not text"},
	} {
		keys, err := parseKeys([]byte(test.file))
		got := ""
		for _, k := range keys {
			got += string(k[:1])
		}
		if got != test.want || (err == nil) != (test.err == "") || err != nil && !strings.Contains(err.Error(), test.err) {
			t.Errorf("%s: %q, %v", test.name, got, err)
		}
		if err != nil && (strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), key('s', 15))) {
			t.Errorf("%s: the error has the key: %v", test.name, err)
		}
	}
}

// Older brokers let memberlist encrypt. Its packets and streams are those of sealedTransport.
func TestEncryptionIsThatOfMemberlist(t *testing.T) {
	t.Parallel()
	g, _ := secured(t, 1, Encryption{keyFile(t, key('b', 32), key('a', 16)), true, true})
	host, port, err := SplitHostPort(g.Addr)
	testkit.Must(t, err)
	config := memberlist.DefaultLANConfig()
	config.BindAddr, config.BindPort, config.LogOutput = host, 0, io.Discard
	config.DelegateProtocolMin, config.DelegateProtocolVersion, config.DelegateProtocolMax = 2, 4, 5 // those of Serf
	config.ProbeTimeout = testkit.Timeout
	config.Keyring, err = memberlist.NewKeyring([][]byte{bytes.Repeat([]byte{'b'}, 32)}, bytes.Repeat([]byte{'a'}, 16))
	testkit.Must(t, err)
	older, err := memberlist.Create(config)
	testkit.Must(t, err)
	defer func() { _ = older.Shutdown() }()

	if _, err := older.Ping(g.name, &net.UDPAddr{IP: net.ParseIP(host), Port: port}); err != nil {
		t.Errorf("a ping by memberlist: %v, want an answer", err)
	}
	if _, err := older.Join([]string{g.Addr}); err != nil || older.NumMembers() != 2 {
		t.Errorf("a join by memberlist: %v with %d members, want 2 members", err, older.NumMembers())
	}
}

// log keeps what a broker logs.
type log struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *log) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), text)
}

func secured(t *testing.T, node int32, e Encryption, join ...string) (*Membership, *log) {
	t.Helper()
	timing := timing.Settings{}.WithDefaults()
	timing.GossipProbeInterval, timing.GossipProbeTimeout = 100*time.Millisecond, 50*time.Millisecond
	l := &log{}
	g, err := Start(context.Background(), Options{
		Self:   Member{Node: node, Incarnation: uint64(node), ClusterAddr: "127.0.0.1:1", Run: NewRun()},
		Listen: loopback.Any(t), Join: join, Timing: timing, Logger: slog.New(slog.NewTextHandler(l, nil)),
		Encryption: e, keysEvery: 10 * time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Kill)
	return g, l
}

// Brokers with adjacent values of balsa.cluster.security find each other, whichever of them joins.
func TestNeighboursGossip(t *testing.T) {
	t.Parallel()
	keys := keyFile(t, key('a', 32))
	rows := []Encryption{{}, {KeyFile: keys}, {KeyFile: keys, Send: true}, {KeyFile: keys, Send: true, Require: true}}
	for i := range rows {
		for _, k := range []int{i - 1, i, i + 1} {
			if k < 0 || k >= len(rows) {
				continue
			}
			a, _ := secured(t, 1, rows[i])
			b, _ := secured(t, 2, rows[k], a.Addr)
			testkit.Until(t, "neighbours find each other", func() bool { return a.sees(2) && b.sees(1) })
			if len(a.Incompatible())+len(b.Incompatible()) > 0 {
				t.Errorf("rows %d and %d: %v, %v", i, k, a.Incompatible(), b.Incompatible())
			}
		}
	}
}

// A broker that gossips otherwise stays out. Both sides say what is wrong, once.
func TestStrangersStayOut(t *testing.T) {
	t.Parallel()
	right, wrong := keyFile(t, key('a', 32)), keyFile(t, key('b', 32))
	for _, c := range []struct {
		name        string
		here, there Encryption
		says, hears string // here of the other, there of this one
	}{
		{
			name: "another key", here: Encryption{right, true, true}, there: Encryption{wrong, true, true},
			says: "encrypted with a key that this broker does not have", hears: "encrypted with a key that this broker does not have",
		},
		{
			name: "another key, plain text taken", here: Encryption{right, true, false}, there: Encryption{wrong, true, false},
			says: "encrypted with a key that this broker does not have", hears: "encrypted with a key that this broker does not have",
		},
		{name: "no key", here: Encryption{right, true, true}, says: "it does not encrypt gossip", hears: "it encrypts gossip"},
		{name: "require beside accept", here: Encryption{right, true, true}, there: Encryption{KeyFile: right}, says: "it does not encrypt gossip", hears: "it requires encrypted gossip"},
		{name: "send beside plaintext", here: Encryption{}, there: Encryption{right, true, false}, says: "it encrypts gossip", hears: "does not accept encrypted gossip"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, here := secured(t, 1, c.here)
			b, there := secured(t, 2, c.there, a.Addr)
			testkit.Until(t, "both say why", func() bool { return here.count(c.says) > 0 && there.count(c.hears) > 0 })
			if len(a.Incompatible()) == 0 || len(b.Incompatible()) == 0 || b.RefusedLately() == nil {
				t.Errorf("%v, %v, %v", a.Incompatible(), b.Incompatible(), b.RefusedLately())
			}
			for range 5 {
				_, _ = b.serf.Join([]string{a.Addr}, true)
			}
			if a.sees(2) || b.sees(1) {
				t.Error("they found each other")
			}
			if here.count(c.says) > 1 || there.count(c.hears) > 1 {
				t.Errorf("said again and again:\n%s\n%s", here.b.String(), there.b.String())
			}
		})
	}
}

// The three steps by which the key of a running cluster is changed. A broker may be late with each: they never lose each other.
func TestRotateKeys(t *testing.T) {
	t.Parallel()
	old, next := key('a', 32), key('b', 16)
	files := []string{keyFile(t, old), keyFile(t, old)}
	a, la := secured(t, 1, Encryption{files[0], true, true})
	b, lb := secured(t, 2, Encryption{files[1], true, true}, a.Addr)
	testkit.Until(t, "they find each other", func() bool { return a.sees(2) && b.sees(1) })
	writeKeys(t, files[0], "not a key")
	testkit.Until(t, "a mistake is told", func() bool { return la.count("line 1 is not a key") == 1 })
	for i, lines := range [][]string{{old, next}, {next, old}, {next}} {
		for k, l := range []*log{la, lb} {
			writeKeys(t, files[k], lines...)
			testkit.Until(t, "the keys are taken over", func() bool { return l.count("keys of gossip have changed") == i+1 })
			if _, err := b.serf.Join([]string{a.Addr}, true); err != nil {
				t.Fatalf("step %d: %v", i, err)
			}
		}
	}
	if len(a.Incompatible())+len(b.Incompatible()) > 0 || !a.sees(2) || !b.sees(1) {
		t.Errorf("they lost each other: %v, %v", a.Incompatible(), b.Incompatible())
	}
	c, _ := secured(t, 3, Encryption{keyFile(t, next), true, true}, a.Addr)
	testkit.Until(t, "a broker with the new key alone comes in", func() bool { return c.sees(1) && c.sees(2) })
	if la.count("line 1 is not a key") != 1 {
		t.Error("a mistake is told again and again")
	}
}

func TestStartWithoutKeys(t *testing.T) {
	_, err := Start(t.Context(), Options{
		Self: Member{Node: 1}, Listen: loopback.Any(t), Timing: timing.Settings{}.WithDefaults(), Logger: slog.New(slog.DiscardHandler),
		KeyFile: filepath.Join(t.TempDir(), "absent"), Send: true,
	})
	if !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), "balsa.gossip.keys.location") {
		t.Errorf("got %v", err)
	}
}
