package clients

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// memberEnv holds, in the process of a member, its options as JSON.
const memberEnv = "BALSA_CLIENTS_MEMBER"

// memberOptions are what a member of a group is told. A member is a process of its own (this test's binary), so that it
// can be killed and frozen as applications are.
type memberOptions struct {
	Library  string
	Brokers  []string
	Group    string
	Topic    string
	Protocol string        // the library's name of the assignor; consumer-*: KIP-848 with that assignor
	Instance string        // group.instance.id; "": a dynamic member
	Max      string        // franz-go: the Kafka version that it speaks at most
	Session  time.Duration // of the classic protocol; 0: 6 s
}

func (o memberOptions) session() time.Duration { return cmp.Or(o.Session, 6*time.Second) }

// event is a line that a member prints. At is nanoseconds of the host's clock.
type event struct {
	Kind      string // "assigned", "revoked", "lost", "record", "committed", "error"
	Partition int32  `json:",omitempty"`
	Offset    int64  `json:",omitempty"` // record: its own; committed: the next one
	Count     int    `json:",omitempty"` // assigned, revoked, lost: partitions
	Text      string `json:",omitempty"`
	At        int64
	member    *member
}

// reporter prints the events of this process's member.
type reporter struct {
	mu  sync.Mutex
	out *json.Encoder
}

func (r *reporter) say(e event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.At = time.Now().UnixNano()
	if err := r.out.Encode(e); err != nil {
		os.Exit(3) // the test is gone
	}
}

func (r *reporter) fail(err error) { r.say(event{Kind: "error", Text: err.Error()}) }

// libraries run a member until ctx ends, then leave the group having committed what was processed.
var libraries = map[string]func(ctx context.Context, o memberOptions, r *reporter) error{
	"franz-go": franzMember, "sarama": saramaMember, "segmentio": segmentioMember,
}

// memberMain is the process of a member. It leaves when its input ends.
func memberMain() int {
	var o memberOptions
	if err := json.Unmarshal([]byte(os.Getenv(memberEnv)), &o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	r := &reporter{out: json.NewEncoder(os.Stdout)}
	if err := libraries[o.Library](ctx, o, r); err != nil {
		r.fail(err)
		return 1
	}
	return 0
}

// member is a process that is a member of a group.
type member struct {
	name  string
	cmd   *exec.Cmd
	stdin io.Closer
	done  chan struct{}

	mu       sync.Mutex
	events   []event
	lastRead map[int32]int64 // partition -> when it last read a record
	exited   error
}

// join starts a member. Its events go to the ledger.
func (l *ledger) join(t *testing.T, name string, o memberOptions) *member {
	t.Helper()
	self, err := os.Executable()
	testkit.Must(t, err)
	b, err := json.Marshal(o)
	testkit.Must(t, err)
	m := &member{name: name, cmd: exec.Command(self), done: make(chan struct{}), lastRead: map[int32]int64{}}
	m.cmd.Env = append(os.Environ(), memberEnv+"="+string(b))
	m.cmd.Stderr = os.Stderr
	m.stdin, err = m.cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := m.cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, m.cmd.Start())
	go func() {
		for s := bufio.NewScanner(out); s.Scan(); {
			var e event
			if err := json.Unmarshal(s.Bytes(), &e); err != nil {
				e = event{Kind: "error", Text: s.Text(), At: time.Now().UnixNano()}
			}
			e.member = m
			m.note(e)
			l.note(e)
		}
		err := m.cmd.Wait()
		m.mu.Lock()
		m.exited = err
		m.mu.Unlock()
		close(m.done)
	}()
	t.Cleanup(func() {
		_ = m.cmd.Process.Signal(syscall.SIGCONT)
		_ = m.cmd.Process.Kill()
		<-m.done
	})
	return m
}

func (m *member) note(e event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.Kind == "record" {
		m.lastRead[e.Partition] = e.At
		return
	}
	if len(m.events) < 1000 {
		m.events = append(m.events, e)
	}
}

// readSince returns the partitions that the member has read from since a moment.
func (m *member) readSince(at time.Time) (ps []int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for p, last := range m.lastRead {
		if last > at.UnixNano() {
			ps = append(ps, p)
		}
	}
	return ps
}

// count adds up the partitions of the member's changes of one kind.
func (m *member) count(kind string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := 0
	for _, e := range m.events {
		if e.Kind == kind {
			n += e.Count
		}
	}
	return n
}

// story is what happened to the member, for a failed test.
func (m *member) story(t *testing.T) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.events {
		if e.Kind != "committed" {
			t.Logf("%s %s %s %d %s", time.Unix(0, e.At).UTC().Format("15:04:05.000"), m.name, e.Kind, e.Count, e.Text)
		}
	}
}

// leave makes the member leave the group and waits until it has.
func (m *member) leave(t *testing.T) {
	t.Helper()
	_ = m.stdin.Close()
	select {
	case <-m.done:
	case <-time.After(patience):
		t.Fatalf("%s did not leave in %v", m.name, patience)
	}
	if m.exited != nil {
		m.story(t)
		t.Fatalf("%s: %v", m.name, m.exited)
	}
}

// crash ends the member's process without a word to the group.
func (m *member) crash(t *testing.T) {
	t.Helper()
	testkit.Must(t, m.cmd.Process.Kill())
	<-m.done
}

func (m *member) freeze(t *testing.T) {
	t.Helper()
	testkit.Must(t, m.cmd.Process.Signal(syscall.SIGSTOP))
	testkit.Must(t, harness.AwaitStop(m.cmd.Process.Pid))
}

func (m *member) thaw(t *testing.T) {
	t.Helper()
	testkit.Must(t, m.cmd.Process.Signal(syscall.SIGCONT))
}
