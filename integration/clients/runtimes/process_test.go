package runtimes

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// client is one library that publishes to and consumes from one topic or queue of one cluster.
type client struct {
	library string
	cluster *cluster

	mu        sync.Mutex // guards the following
	confirmed []int
	processed map[int]bool
	stopped   bool
}

func (c *client) name() string { return fmt.Sprintf("%s-%s", c.library, c.cluster) }

func (c *client) note(event string, number int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch event {
	case "confirmed":
		c.confirmed = append(c.confirmed, number)
	case "processed":
		c.processed[number] = true
	case "stopped":
		c.stopped = true
	}
}

func (c *client) confirmedSoFar() []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.confirmed)
}

// processedFirst returns nil if at least n messages are confirmed, and the first n of them are processed.
func (c *client) processedFirst(n int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.confirmed) < n {
		return fmt.Errorf("%s: the producer is stuck after %d confirmed messages", c.name(), len(c.confirmed))
	}
	missing := slices.DeleteFunc(slices.Clone(c.confirmed[:n]), func(number int) bool { return c.processed[number] })
	if len(missing) > 0 {
		return fmt.Errorf("%s: confirmed messages were not delivered: %v", c.name(), missing)
	}
	return nil
}

// drained returns nil if the producer has stopped and all confirmed messages are processed.
func (c *client) drained() error {
	c.mu.Lock()
	stopped, n := c.stopped, len(c.confirmed)
	c.mu.Unlock()
	if !stopped {
		return fmt.Errorf("%s: the producer does not stop", c.name())
	}
	return c.processedFirst(n)
}

// process runs all clients of one language. Its protocol is documented in doc.go.
type process struct {
	clients []*client
	input   io.WriteCloser
	exited  chan struct{}
	err     error // set before exited is closed
}

func startProcess(t *testing.T, l language, clients []*client) *process {
	var args []string
	byName := map[string]*client{}
	for _, c := range clients {
		args = append(args, strings.Join([]string{c.library, c.name(), c.cluster.String(), c.cluster.addresses()}, ";"))
		byName[c.name()] = c
	}
	args = l.command("clients", args...)
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env = slices.Concat(os.Environ(), l.env, []string{"TEST_USER=" + user, "TEST_PASSWORD=" + password})
	log, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	testkit.Must(t, err)
	defer log.Close()
	cmd.Stderr = log
	p := &process{clients: clients, exited: make(chan struct{})}
	p.input, err = cmd.StdinPipe()
	testkit.Must(t, err)
	output, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	go func() {
		defer close(p.exited)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			name, rest, _ := strings.Cut(lines.Text(), " ")
			event, text, _ := strings.Cut(rest, " ")
			number, _ := strconv.Atoi(text) // "stopped" has none
			if c := byName[name]; c != nil {
				c.note(event, number)
			}
		}
		p.err = cmd.Wait()
	}()
	t.Cleanup(func() {
		<-p.exited
		if printed, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("--- %s\n%s", args[0], printed[max(0, len(printed)-20_000):])
		}
	})
	return p
}

// await waits until check returns nil for every client.
func (p *process) await(t *testing.T, when string, check func(*client) error) {
	t.Helper()
	ctx, began := deadline(t), time.Now()
	for {
		var err error
		for _, c := range p.clients {
			err = errors.Join(err, check(c))
		}
		if err == nil {
			t.Logf("%s: %v", when, time.Since(began).Round(100*time.Millisecond))
			return
		}
		select {
		case <-p.exited:
			t.Fatalf("%s: the clients exited: %v", when, p.err)
		case <-ctx.Done():
			t.Fatalf("%s:\n%v", when, err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// awaitProgress waits until each client has published further messages, enough for every partition, and has processed them and
// all that were confirmed before.
func (p *process) awaitProgress(t *testing.T, when string) {
	t.Helper()
	goal := map[*client]int{}
	for _, c := range p.clients {
		goal[c] = len(c.confirmedSoFar()) + 2*partitions
	}
	p.await(t, when, func(c *client) error { return c.processedFirst(goal[c]) })
}

// finish stops the producers, waits for the consumers to catch up, and closes all clients.
func (p *process) finish(t *testing.T) {
	t.Helper()
	_, err := io.WriteString(p.input, "stop\n")
	testkit.Must(t, err)
	p.await(t, "after the producers have stopped", (*client).drained)
	testkit.Must(t, p.input.Close())
	select {
	case <-p.exited:
		if p.err != nil {
			t.Fatalf("the clients did not close cleanly: %v", p.err)
		}
	case <-deadline(t).Done():
		t.Fatal("the clients hang while they close")
	}
}
