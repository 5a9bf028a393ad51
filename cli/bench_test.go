package cli

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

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

func TestInterruptedBenchmarkDeletesItsTopic(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"keyed", "produce"} {
		broker, err := kfake.NewCluster(kfake.NumBrokers(1))
		testkit.Must(t, err)
		t.Cleanup(broker.Close)
		ctx, interrupt := context.WithCancel(t.Context())
		t.Cleanup(interrupt)
		broker.ControlKey(kmsg.Produce.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			interrupt()
			return nil, nil, false
		})
		c := commands{t, broker.ListenAddrs()[0]}
		args := strings.Fields("balsa bench " + command + " --create --delete -r 1 --rate 10 --brokers " + c.addr)
		var stderr strings.Builder
		run(ctx, args, strings.NewReader(""), io.Discard, &stderr)
		if ctx.Err() == nil || strings.Contains(c.must("topic list"), "balsa-bench") {
			t.Errorf("bench %s did not run, or left its topic: %s", command, &stderr)
		}
	}
}
