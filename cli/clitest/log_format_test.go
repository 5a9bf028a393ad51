package clitest

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// With the log format JSON, both streams have only JSON, whether the broker starts or not.
func TestBrokerPrintsOnlyJSON(t *testing.T) {
	inFile := "--config-file " + writeFile(t, "balsa.log.format: json\n")
	for _, c := range []struct {
		line, says string
		code       int
	}{
		{"serve --log-format json --log-level error", " is ready: broker 1", base.ExitOK},
		{"serve " + inFile, " is ready: broker 1", base.ExitOK},
		{"dev --nodes 1 " + inFile, " is ready: 1 broker", base.ExitOK},
		{"serve --log-format json --set num.partition=1", `"level":"ERROR"`, base.ExitUsage},
		{"serve --memory-limit 1 " + inFile, `"msg":"--memory-limit`, base.ExitUsage},
	} {
		args := append(strings.Fields("balsa "+c.line), "--data-dir", t.TempDir())
		addresses := loopback.Broker(t)
		addresses["balsa.cluster.listen"] = loopback.Fixed(t) // balsa dev does not accept port 0
		for name, value := range addresses {
			args = append(args, "--set", name+"="+value)
		}
		var out testkit.Buffer
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan int, 1)
		go func() { done <- cli.Run(ctx, args, strings.NewReader(""), &out, &out) }()
		testkit.Until(t, "the broker is ready or has failed", func() bool {
			return len(done) > 0 || strings.Contains(out.String(), " is ready: ")
		})
		stop()

		if code := <-done; code != c.code || !strings.Contains(out.String(), c.says) {
			t.Errorf("balsa %s exited with %d, want %d and %q in\n%s", c.line, code, c.code, c.says, &out)
		}
		for line := range strings.Lines(out.String()) {
			if !json.Valid([]byte(line)) {
				t.Errorf("balsa %s printed %q, want only JSON", c.line, line)
			}
		}
	}
}
