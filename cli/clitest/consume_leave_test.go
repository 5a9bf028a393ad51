package clitest

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	urfave "github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/records"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// membersOf waits until a group has n members.
func (c commands) membersOf(group string, n int) []operations.GroupMember {
	c.t.Helper()
	for {
		code, out, _ := c.run("group describe " + group + " -o json")
		var states []operations.GroupState
		if code == 0 {
			testkit.Must(c.t, json.Unmarshal([]byte(out), &states))
			if len(states[0].Members) == n {
				return states[0].Members
			}
		}
		select {
		case <-c.t.Context().Done():
			c.t.Fatalf("group %s does not get %d members:\n%s", group, n, out)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// A member that is interrupted while it joins leaves the group: the others do not wait for its session to end.
func TestInterruptedWhileJoining(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	c.produce("orders", 0, 1)
	// This member does not join again, so that the next one waits.
	opts, err := records.GroupOptions("billing", "classic", []string{"orders"})
	testkit.Must(t, err)
	busy := c.client(opts...)
	for busy.PollFetches(t.Context()).NumRecords() == 0 {
		busy.AllowRebalance()
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan int, 1)
	go func() {
		done <- cli.Run(ctx, []string{"balsa", "consume", "orders", "--group", "billing", "--follow", "--brokers", c.addr}, strings.NewReader(""), io.Discard, io.Discard)
	}()
	c.membersOf("billing", 2)
	cancel()
	if code := <-done; code != base.ExitOK {
		t.Errorf("exit code %d", code)
	}
	c.membersOf("billing", 1)
}

// A member whose output is closed leaves the group: balsa consume --group billing | head -1.
func TestClosedPipe(t *testing.T) {
	t.Parallel()
	const argv = "CLI_TEST_ARGV"
	if line := os.Getenv(argv); line != "" {
		os.Exit(cli.Main(strings.Fields(line)))
	}
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	value := strings.Repeat("v", 1000)
	cl := c.client()
	for range 1000 { // more than a pipe holds
		cl.Produce(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(value)}, nil)
	}
	testkit.Must(t, cl.Flush(t.Context()))
	p := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestClosedPipe$")
	p.Env = append(os.Environ(), fmt.Sprintf("%s=balsa consume orders --group billing --follow --brokers %s", argv, c.addr))
	var stderr strings.Builder
	p.Stderr = &stderr
	out, err := p.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, p.Start())
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != value+"\n" {
		t.Errorf("%.20q %v", line, err)
	}
	_ = out.Close()
	_ = p.Wait()
	if code := p.ProcessState.ExitCode(); code != base.ExitPipeClosed || stderr.Len() > 0 {
		t.Errorf("exit code %d: %s", code, stderr.String())
	}
	if m := c.membersOf("billing", 0); len(m) != 0 {
		t.Errorf("%+v", m)
	}
}

// A static member that died keeps its partitions until it is removed.
func TestRemoveMember(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	c.produce("orders", 0, 1)
	for _, protocol := range []string{"classic", "consumer"} {
		t.Run(protocol, func(t *testing.T) {
			opts, err := records.GroupOptions(protocol, protocol, []string{"orders"})
			testkit.Must(t, err)
			cl := c.client(append(opts, kgo.InstanceID("i-1"))...)
			for cl.PollFetches(t.Context()).NumRecords() == 0 {
				cl.AllowRebalance()
			}
			cl.CloseAllowingRebalance() // a static member does not leave
			c.membersOf(protocol, 1)
			c.fails("group remove-member "+protocol+" i-2", base.ExitNotFound, "has no member i-2")
			c.must("group remove-member "+protocol+" i-1 --dry-run", "i-1", "would be removed")
			c.membersOf(protocol, 1)
			c.must("group remove-member "+protocol+" i-1", "i-1", "removed")
			c.membersOf(protocol, 0)
		})
	}
}

// A member that receives nothing, because of a quota or a slow link, has not reached the end. It ends only once the
// remaining records are committed.
func TestMemberKnowsWhatIsLeft(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	c.produce("orders", 0, 3)
	noStart := func(base.TopicPartition) (int64, bool) { return 0, false }
	opts, err := records.GroupOptions("billing", "classic", []string{"orders"})
	testkit.Must(t, err)
	cl := c.client(opts...)
	cl.PauseFetchTopics("orders")
	flags := flag.NewFlagSet("consume", flag.ContinueOnError)
	flags.String("group", "billing", "")
	flags.Duration("timeout", time.Minute, "")
	command := urfave.NewContext(testApp(), flags, nil)
	command.Context = t.Context()
	left := func() (part string) {
		testkit.Until(t, "the member has its partitions", func() bool {
			settled, some, err := records.RemainingRecords(command, cl, []string{"orders"}, noStart, map[base.TopicPartition]int64{})
			testkit.Must(t, err)
			part = some
			return settled
		})
		return part
	}
	if left() == "" {
		t.Error("it is at the end, though it got none of three records")
	}
	cl.ResumeFetchTopics("orders")
	for got := 0; got < 3; {
		records := cl.PollFetches(t.Context()).Records()
		testkit.Must(t, cl.CommitRecords(t.Context(), records...))
		got += len(records)
	}
	if part := left(); part != "" {
		t.Errorf("it has all records, and waits for %s", part)
	}
}
