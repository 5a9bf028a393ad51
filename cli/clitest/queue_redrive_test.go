package clitest

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestRedriveCommand(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare failed other")
	c.must("queue declare jobs -a x-max-length=1 -a x-dead-letter-exchange= -a x-dead-letter-routing-key=failed")
	for _, id := range []string{"a", "b", "c", "d"} {
		c.feed("publish --queue jobs --message-id "+id+" --header name="+id, id+"\n")
	}
	c.awaits("queue list", "failed classic 3")
	c.must("get jobs --ack", "d")

	c.must("queue redrive failed --dry-run", "3 messages would be moved to jobs")
	c.must("queue redrive failed --message-id b", "1 message moved to jobs")
	c.must("get jobs --ack -o json", `"body":"b"`, `"balsa-redriven":1`, `"redelivered":false`)
	c.fails("queue redrive failed --message-id b", base.ExitNotFound, "no such message waits in failed")
	c.must("queue redrive failed --where name='c' --to other -o json", `"moved": 1`, `"other": 1`)
	c.fails("queue redrive failed --where name=", base.ExitFailed, "the condition is not understood: at character 6")
	c.fails("queue redrive failed --count 0", base.ExitUsage, "at least 1")
	c.fails("queue redrive nope", base.ExitNotFound, "there is no queue nope")
	c.must("queue delete jobs")
	if code, out, _ := c.run("queue redrive failed"); code != base.ExitFailed || !strings.Contains(out, "1 message not moved to jobs: the queue does not exist") {
		t.Errorf("%d %s", code, out)
	}
	c.must("queue peek failed", "a")
}
