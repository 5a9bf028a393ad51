package clitest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A frozen broker accepts connections but never responds. Even as the first seed, it does not block commands.
func TestFrozenBrokerAmongThose(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer func() { _ = frozen.Close() }()
	c.addr = fmt.Sprintf("%s,127.0.0.1:1,%s", frozen.Addr(), c.addr)
	c.must("topic create t -r 1")
	c.must("topic list", "t")
}

// transfer-leader returns only after the leadership has moved.
func TestTransferLeader(t *testing.T) {
	t.Parallel()
	address, r := runBroker(t, nil)
	gossip := r.GossipAddress()
	testBroker(t, map[string]string{"node.id": "2", "balsa.join": gossip})
	c := commands{t, address}
	for {
		code, _, said := c.run("topic create two -p 2 -r 2")
		if code == 0 && !strings.Contains(said, "two stops when one of their brokers fails") {
			t.Errorf("nothing warns of two replicas: %q", said)
		}
		if code == 0 || code == base.ExitExists {
			break
		}
		time.Sleep(100 * time.Millisecond) // the second broker is not there yet
	}
	for i := range 6 {
		to := i%2 + 1
		transfer := fmt.Sprintf("partition transfer-leader two:0 --to %d", to)
		if said := c.must(transfer); i > 0 && !strings.Contains(said, "elected") {
			t.Errorf("%s has moved the leader and printed %q, want \"elected\"", transfer, said)
		}
		c.must(transfer, "leads already")
		c.must("partition describe two:0", fmt.Sprintf("leader %d", to))
	}
	c.fails("partition reassign two --cancel", base.ExitFailed, "none of these partitions is being reassigned")
	c.fails("partition reassign two:0 --cancel", base.ExitFailed, "NO_REASSIGNMENT_IN_PROGRESS")

	// Right after a cancellation, the replica being removed is still listed. A transfer to it must not keep it.
	replicas := func() []int32 {
		var states []operations.PartitionState
		testkit.Must(t, json.Unmarshal([]byte(c.must("partition list one -o json")), &states))
		return states[0].Replicas
	}
	c.must("topic create one -p 1 -r 1")
	has := replicas()[0]
	c.fillForMove("one")
	for range 3 {
		c.must(fmt.Sprintf("partition reassign one:0 --to %d,%d --throttle 1KiB", has, 3-has))
		c.must("partition reassign one:0 --cancel")
		_, _, _ = c.run(fmt.Sprintf("partition transfer-leader one:0 --to %d", 3-has)) // refused, whatever it sees
		for begin := time.Now(); !slices.Equal(replicas(), []int32{has}); time.Sleep(20 * time.Millisecond) {
			if time.Since(begin) > time.Minute {
				t.Fatalf("the replicas are on %v, not on %d", replicas(), has)
			}
		}
	}
}

// consume --follow also reads partitions that are added later.
func TestConsumeNewPartitions(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 1 -r 1")
	c.produce("t", 0, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out, w := io.Pipe()
	done := make(chan int, 1)
	go func() {
		done <- cli.Run(ctx, []string{"balsa", "consume", "t", "--follow", "--format", "%p %v\n", "--brokers", c.addr}, strings.NewReader(""), w, io.Discard)
	}()
	lines := bufio.NewScanner(out)
	next := func(want string) {
		t.Helper()
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("%q, want %q", lines.Text(), want)
		}
	}
	next("0 v0")
	c.must("topic alter t --partitions 2")
	c.produce("t", 1, 1)
	next("1 v0")
	cancel()
	if code := <-done; code != 0 {
		t.Errorf("exit code %d", code)
	}
}
