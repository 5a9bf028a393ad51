package clitest

import (
	"context"
	"encoding/json"
	"io"
	"net/netip"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestBenchKeyed(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.fails("bench keyed --duration 0s", base.ExitUsage, "--duration")
	out := c.must("bench keyed --create -p 3 --rate 1000 --duration 50ms --warm-up 10ms -o json", `"unread": 0`)
	var report struct {
		Records int
		NotSent int `json:"not_sent"`
	}
	testkit.Must(t, json.Unmarshal([]byte(out), &report))
	if report.Records+report.NotSent != 50 {
		t.Errorf("50 records were due:\n%s", out)
	}
	c.fails("bench keyed --create -t small -p 1 -c max.message.bytes=500", base.ExitFailed, "first record")
}

func TestRefusedBenchmarkDeletesNothing(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for _, command := range []string{"keyed", "produce", "latency"} {
		c.must("topic create balsa-bench")
		for _, mistake := range []string{
			"--acks 2", "-z foo", "--payload x", "--linger 2m", "--batch-bytes 1", "--rate -1",
			"-r 65537", "-p 4294967297", "-s 4294967297",
		} {
			c.fails("bench "+command+" --create --delete -d 10ms "+mistake, base.ExitUsage, "")
			c.must("topic describe balsa-bench")
		}
		c.must("topic delete balsa-bench --yes")
	}
	c.must("bench publish --messages 3")
	c.fails("bench deliver --rate 10 -d 10ms --delete", base.ExitFailed, "needs empty queues")
	c.must("bench deliver", "3 messages")
}

func TestBenchDeliverRemovesOnlyTheRequestedMessages(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("bench publish --messages 3000")
	c.must("bench deliver --messages 7", "7 messages, 700 B")
	c.must("bench deliver --messages 993 --clients 3", "993 messages, 97.0 KiB")
	c.must("bench deliver --messages 2000", "2000 messages")
}

func TestBenchmarkNamesTheFlagsThatAnExistingTopicIgnores(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for _, want := range []bool{false, true} {
		code, _, stderr := c.run("bench produce --create -p 2 -n 1")
		if code != 0 || strings.Contains(stderr, "ignoring --partitions") != want {
			t.Errorf("exit code %d; the topic existed: %v\n%s", code, want, stderr)
		}
	}
}

// benchBroker starts a broker whose responses a test can replace.
func benchBroker(t *testing.T) (*kfake.Cluster, commands) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1))
	testkit.Must(t, err)
	t.Cleanup(broker.Close)
	return broker, commands{t, broker.ListenAddrs()[0]}
}

func TestBenchmarkWaitsForItsNewTopic(t *testing.T) {
	t.Parallel()
	broker, c := benchBroker(t)
	address, denials := netip.MustParseAddrPort(c.addr), 0
	broker.ControlKey(kmsg.Metadata.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		broker.KeepControl()
		if len(request.(*kmsg.MetadataRequest).Topics) == 0 || denials == 10 {
			return nil, nil, false
		}
		denials++
		response := request.ResponseKind().(*kmsg.MetadataResponse)
		response.Brokers = []kmsg.MetadataResponseBroker{{Host: address.Addr().String(), Port: int32(address.Port())}}
		response.Topics = []kmsg.MetadataResponseTopic{
			{Topic: new("balsa-bench"), ErrorCode: kerr.UnknownTopicOrPartition.Code},
		}
		return response, nil, true
	})
	c.must("bench produce --create -r 1 -n 1")
}

func TestBenchmarkFailsIfItsTopicRemains(t *testing.T) {
	t.Parallel()
	broker, c := benchBroker(t)
	broker.ControlKey(kmsg.DeleteTopics.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		response := request.ResponseKind().(*kmsg.DeleteTopicsResponse)
		response.Topics = []kmsg.DeleteTopicsResponseTopic{
			{Topic: new("balsa-bench"), ErrorCode: kerr.TopicAuthorizationFailed.Code},
		}
		return response, nil, true
	})
	c.fails("bench produce --create --delete -r 1 -n 1", base.ExitRefused, "was not deleted")
}

func TestInterruptedBenchmarkDeletesItsTopic(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"keyed", "produce"} {
		for _, during := range []kmsg.Key{kmsg.CreateTopics, kmsg.Produce} {
			broker, c := benchBroker(t)
			ctx, interrupt := context.WithCancel(t.Context())
			t.Cleanup(interrupt)
			broker.ControlKey(during.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
				interrupt()
				return nil, nil, false
			})
			args := strings.Fields("balsa bench " + command + " --create --delete -r 1 --rate 10 --brokers " + c.addr)
			var stderr strings.Builder
			code := cli.Run(ctx, args, strings.NewReader(""), io.Discard, &stderr)
			if code == base.ExitOK || ctx.Err() == nil || strings.Contains(c.must("topic list"), "balsa-bench") {
				t.Errorf("bench %s was not interrupted by %s, or left its topic: %s", command, during.Name(), &stderr)
			}
		}
	}
}
