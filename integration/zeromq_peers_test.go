//go:build integration

package integration

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// zeroMQPeer is a process of testdata/zeromq_peer.py. It ends with the test.
type zeroMQPeer struct {
	t       *testing.T
	name    string
	topic   string
	broker  *harness.Node // nil if the socket binds
	process *os.Process
	input   io.Closer
	output  testkit.Buffer
	stop    func() // kills the process, and waits for the rest of its output
}

// zeroMQEvent is a line of a peer's output.
type zeroMQEvent struct{ id, answer string }

func (e zeroMQEvent) refused() bool { return strings.HasPrefix(e.answer, "refused: ") }

func startZeroMQPeer(t *testing.T, python, role, name, addr string) *zeroMQPeer {
	t.Helper()
	p := &zeroMQPeer{t: t, name: name}
	cmd := exec.Command(python, filepath.Join("testdata", "zeromq_peer.py"), role, name, addr)
	cmd.Stdout, cmd.Stderr = &p.output, t.Output()
	input, err := cmd.StdinPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	p.process, p.input = cmd.Process, input
	p.stop = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(p.stop)
	return p
}

func (p *zeroMQPeer) events() (events []zeroMQEvent) {
	for line := range strings.Lines(p.output.String()) {
		if line, complete := strings.CutSuffix(line, "\n"); complete {
			id, answer, _ := strings.Cut(line, " ")
			events = append(events, zeroMQEvent{id, answer})
		}
	}
	return events
}

// completed returns the IDs of the messages that the peer has handled successfully, in order.
func (p *zeroMQPeer) completed() (ids []string) {
	for _, e := range p.events() {
		if e.answer == "" || e.answer == "stored" || e.answer == e.id {
			ids = append(ids, e.id)
		}
	}
	return ids
}

// await waits until the peer's latest event satisfies a condition, and returns that event.
func (p *zeroMQPeer) await(what string, condition func(zeroMQEvent) bool) (last zeroMQEvent) {
	p.t.Helper()
	until(p.t, p.name+" "+what, func(context.Context) error {
		if events := p.events(); len(events) > 0 {
			last = events[len(events)-1]
		}
		if !condition(last) {
			return fmt.Errorf("its last event is %q", last)
		}
		return nil
	})
	return last
}

// awaitZeroMQProgress waits until each peer has completed more messages than a dealer has in flight.
func awaitZeroMQProgress(peers ...*zeroMQPeer) {
	var before []int
	for _, p := range peers {
		before = append(before, len(p.completed()))
	}
	for i, p := range peers {
		p.t.Helper()
		p.await("makes progress", func(zeroMQEvent) bool { return len(p.completed()) >= before[i]+10 })
	}
}
