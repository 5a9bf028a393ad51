//go:build integration

package planned

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file runs the programs in testdata, and records what they print.

// client is a process. The mutex of its scene guards what changes in it and in its links.
type client struct {
	name   string
	broker *harness.Node // nil if the cluster connects to the client
	links  map[string]*link
	input  io.Writer

	// closing means that the manual lets the current step close the client's connection, and closed that it has.
	closing, closed bool
	disconnects     int
}

// link is a socket, or a link of an AMQP 1.0 session.
type link struct {
	client *client
	name   string
	// destination is the queue, stream or exchange that the link sends to or receives from.
	destination string
	kind        linkKind

	sent     int
	outcomes map[int]string
	received []string
	refusals int // the detaches, and the messages that were released or rejected

	// checked counts the messages, sent or received, that earlier steps have checked.
	checked int
	gaps    int // in the checked messages of a subscriber
}

// linkKind selects a row of the manual's promises.
type linkKind int

const (
	pushes     linkKind = iota // gets no outcomes
	confirms                   // gets an outcome for each message
	calls                      // gets a worker's reply, unless that is lost
	consumes                   // holds few messages
	pulls                      // holds a full buffer of messages
	subscribes                 // reads a stream
)

func (l *link) String() string { return l.client.name + "/" + l.name }

// id returns the body of a message that the link sends.
func (l *link) id(number int) string { return fmt.Sprint(l, "/", number) }

// start runs a client until the test ends. The command lacks the last two arguments, the name and the address.
func (s *scene) start(command []string, name, address string, broker *harness.Node, links ...*link) {
	c := &client{name: name, broker: broker, links: map[string]*link{}}
	for _, l := range links {
		l.client = c
		l.outcomes = map[int]string{}
		c.links[l.name] = l
	}
	s.locked(func() {
		s.clients = append(s.clients, c)
		s.links = append(s.links, links...)
	})

	// The input stays open, so that the process also ends if the test is killed.
	var stderr testkit.Buffer
	cmd := exec.CommandContext(s.Context(), command[0], command[1:]...)
	cmd.Args = append(cmd.Args, name, address)
	cmd.Stderr = &stderr
	input, err := cmd.StdinPipe()
	testkit.Must(s, err)
	c.input = input
	output, err := cmd.StdoutPipe()
	testkit.Must(s, err)
	testkit.Must(s, cmd.Start())

	s.background.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			s.report(s.record(c, lines.Text()))
		}
		_ = cmd.Wait() // any end is a fault
		s.report(fmt.Errorf("the process of %s has ended with %v:\n%s", name, cmd.ProcessState, stderr.String()))
	})
}

// record notes a line of a client's output. It returns an error if the event must not happen.
func (s *scene) record(c *client, line string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	event, rest, _ := strings.Cut(line, " ")
	name, detail, _ := strings.Cut(rest, " ")
	l := c.links[name]

	switch {
	case event == "disconnected":
		if !c.closing || c.closed {
			return fmt.Errorf("%s has lost a connection that this step must not close: %s", c.name, detail)
		}
		c.closed = true
		c.disconnects++
	case l == nil:
		return fmt.Errorf("%s has printed %q, which is about none of its links", c.name, line)
	case event == "detached":
		l.refusals++
		if l.destination != s.deleted || l.kind != consumes {
			return fmt.Errorf("%s was detached, although it is no receiver of a deleted queue: %s", l, detail)
		}
	case event == "got":
		l.received = append(l.received, detail)
		s.delivered[detail] = true
	case event == "sent":
		count, err := strconv.Atoi(detail)
		l.sent = count
		return err
	case event == "outcome":
		return s.recordOutcome(l, detail)
	default:
		return fmt.Errorf("%s has printed the unknown event %q", c.name, line)
	}
	return nil
}

// recordOutcome notes the text "NUMBER OUTCOME". s.mu must be held.
func (s *scene) recordOutcome(l *link, text string) error {
	digits, outcome, _ := strings.Cut(text, " ")
	number, err := strconv.Atoi(digits)
	if err != nil {
		return fmt.Errorf("%s has the outcome %q: %w", l, text, err)
	}
	l.outcomes[number] = outcome
	if succeeded(outcome) || outcome == "abandoned" {
		return nil
	}

	// No destination has a limit, and a majority is always up. So this is a refusal without cause, or a wrong reply.
	l.refusals++
	if l.destination != s.deleted {
		return fmt.Errorf("%s has the outcome %q, although %s exists", l.id(number), outcome, l.destination)
	}
	return nil
}

func refused(outcome string) bool {
	return outcome == "released" || strings.HasPrefix(outcome, "rejected")
}

func succeeded(outcome string) bool {
	return outcome == "accepted" || outcome == "stored" || outcome == "answered"
}

// pythonWith returns the command that runs a program in testdata, or skips the test if no interpreter has the module.
func pythonWith(t *testing.T, module, debianPackage, program string) []string {
	for _, python := range []string{"/usr/bin/python3", "python3"} {
		if exec.CommandContext(t.Context(), python, "-c", "import "+module).Run() == nil {
			return []string{python, filepath.Join("testdata", program)}
		}
	}
	t.Skipf("no python3 has %s (Debian: apt-get install %s)", module, debianPackage)
	return nil
}

// installRhea installs the version that the tests of client libraries use, and returns the command of its client.
func installRhea(t *testing.T, dir string) []string {
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("npm is not installed (Debian: apt-get install nodejs npm)")
	}
	testkit.Must(t, os.CopyFS(dir, os.DirFS("../clients/runtimes/node")))
	npm := exec.CommandContext(t.Context(),
		"npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--fetch-retries=0")
	npm.Dir = dir
	if out, err := npm.CombinedOutput(); err != nil {
		t.Skipf("npm cannot get rhea from its registry: %v\n%s", err, out)
	}
	modules := "NODE_PATH=" + filepath.Join(dir, "node_modules")
	return []string{"env", modules, "node", filepath.Join("testdata", "rhea_client.js")}
}
