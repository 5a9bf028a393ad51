package cli

import (
	"strings"
	"testing"
	"time"
)

// awaits runs a command until it prints some words.
func (c commands) awaits(line, words string) {
	c.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		out := c.must(line)
		if strings.Contains(strings.Join(strings.Fields(out), " "), words) {
			return
		}
		if time.Now().After(end) {
			c.t.Fatalf("balsa %s does not print %q:\n%s", line, words, out)
		}
	}
}

func TestRedriveCommand(t *testing.T) {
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
	c.fails("queue redrive failed --message-id b", exitNotFound, "no such message waits in failed")
	c.must("queue redrive failed --where name='c' --to other -o json", `"moved": 1`, `"other": 1`)
	c.fails("queue redrive failed --where name=", exitFailed, "the condition is not understood: at character 6")
	c.fails("queue redrive failed --count 0", exitUsage, "at least 1")
	c.fails("queue redrive nope", exitNotFound, "there is no queue nope")
	c.must("queue delete jobs")
	if code, out, _ := c.run("queue redrive failed"); code != exitFailed || !strings.Contains(out, "1 message not moved to jobs: the queue does not exist") {
		t.Errorf("%d %s", code, out)
	}
	c.must("queue peek failed", "a")
}
