package runtimes

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The Java client sees no error when its partitions sleep, wake, and change their leader without a new epoch.
func TestJavaWithSleepingPartitions(t *testing.T) {
	l := installJava(t, newCluster(t, true).caFile())
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{"balsa.replica.sleep.ms=100"}})
	ctx, e := deadline(t), &harness.Echo{Topic: "java"}
	testkit.Must(t, c.CreateTopic(ctx, e.Topic, harness.EchoPartitions, 3, nil))

	args := l.command("echo", strings.Join(c.Bootstrap(), ","), e.Topic)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	testkit.Must(t, err)
	output, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	ok, errExited := make(chan bool, 1), errors.New("the program has exited")
	go func() {
		defer close(ok)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			if value, got := strings.CutPrefix(lines.Text(), "got "); got {
				e.Received(value)
			} else {
				ok <- true
			}
		}
		e.Fail(errors.Join(errExited, cmd.Wait()))
	}()
	t.Cleanup(func() {
		for range ok { // the end of the test's context kills the program
		}
	})
	e.Send = func(partition int32, value string) error {
		if _, err := fmt.Fprintln(input, partition, value); err != nil || !<-ok {
			return errors.Join(errExited, err)
		}
		return nil
	}
	if !<-ok {
		t.Fatal(errExited)
	}
	testkit.Must(t, c.RunEchoes(ctx, e))
}
