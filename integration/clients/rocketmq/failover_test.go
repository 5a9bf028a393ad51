package rocketmq

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// workload is a process that runs java/Workload.java.
type workload struct {
	version string

	mu        sync.Mutex // guards the following
	confirmed []string
	processed map[string]bool
}

func startWorkload(t *testing.T, l *library, c *target) *workload {
	topic := "numbers-" + strings.ReplaceAll(l.version, ".", "")
	c.createTopics(t, 4, topic)
	cmd := l.command(t.Context(), t, c, "Workload", topic)
	_, err := cmd.StdinPipe() // The program ends with this process, because its input ends.
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	w := &workload{version: l.version, processed: map[string]bool{}}
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			w.note(lines.Text())
		}
		cmd.Wait()
	})
	t.Cleanup(reading.Wait)
	return w
}

func (w *workload) note(line string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch event, number, _ := strings.Cut(line, " "); event {
	case "confirmed":
		w.confirmed = append(w.confirmed, number)
	case "processed":
		w.processed[number] = true
	}
}

// awaitProgress waits until further messages are confirmed, enough for every queue of every broker name, and until they
// and all earlier ones are processed.
func (w *workload) awaitProgress(t *testing.T, when string) {
	t.Helper()
	w.mu.Lock()
	goal := len(w.confirmed) + 24
	w.mu.Unlock()
	await(t, "client "+w.version+" "+when, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.confirmed) < goal {
			return fmt.Errorf("the producer is stuck after %d confirmed messages", len(w.confirmed))
		}
		missing := slices.DeleteFunc(slices.Clone(w.confirmed[:goal]), func(number string) bool { return w.processed[number] })
		if len(missing) > 0 {
			return fmt.Errorf("confirmed messages were not delivered: %v", missing)
		}
		return nil
	})
}

// Each broker is killed in turn, so the clients lose their name server, their gateway, their leaders and their
// coordinator. Then a broker that serves as a name server is frozen.
func TestJavaClientsOutliveBrokers(t *testing.T) {
	t.Parallel()
	needJava(t)
	c := startBalsa(t, harness.Options{})
	loads := []*workload{startWorkload(t, java49, c), startWorkload(t, java53, c)}
	awaitProgress := func(when string) {
		t.Helper()
		for _, w := range loads {
			w.awaitProgress(t, when)
		}
		t.Log("the clients work", when)
	}
	awaitProgress("with all brokers")
	for _, n := range c.balsa.Nodes {
		testkit.Must(t, n.Kill())
		awaitProgress(fmt.Sprintf("after broker %d was killed", n.ID))
		testkit.Must(t, n.Start())
		testkit.Must(t, n.WaitReady(deadline(t)))
	}
	awaitProgress("after the restarts")

	var frozen *harness.Node
	await(t, "a connection to a name server", func() error {
		var connections []api.Connection
		err := c.query(t, &connections, "connection", "list", "--protocol", "rocketmq")
		for _, k := range connections {
			if frozen = c.balsa.Node(k.Broker); strings.HasSuffix(k.Name, frozen.NameServerAddr) {
				return nil
			}
		}
		return fmt.Errorf("there are only %+v (%w)", connections, err)
	})
	testkit.Must(t, frozen.Pause())
	awaitProgress(fmt.Sprintf("while broker %d is frozen", frozen.ID))
}
