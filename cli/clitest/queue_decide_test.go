package clitest

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
)

// comes waits for a message in a queue and checks its body.
func (c commands) comes(queue, want string) {
	c.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		if _, got, _ := c.run("get --ack " + queue); got != "" || time.Now().After(end) {
			if strings.TrimSpace(got) != want {
				c.t.Fatalf("%s has %q, want %q", queue, got, want)
			}
			return
		}
	}
}

// A person tries half messages, delays for a topic, filters and retries without a client.
func TestRocketMQFeatureCommands(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.must("queue declare orders questions")
	c.must("queue declare checkout --forward-to orders --half-check questions", "checkout: declared")
	c.feed("publish --queue checkout --half-id 1", "no\n")
	c.feed("publish --queue checkout --half-id 2", "yes\n")
	c.must("queue rollback checkout 1", "1: rollback is stored")
	c.must("queue commit checkout 2 1", "2: commit is stored")
	c.comes("orders", "yes")
	c.fails("get checkout", base.ExitFailed, "forwards its messages")
	c.fails("queue commit nowhere 1", base.ExitNotFound, "there is no queue")

	c.must("topic create audit")
	c.feed("publish --queue audit --delay 1h --message-id m", "never\n")
	c.must("queue declare %DELAY%audit --forward-to audit", "was there already") // and has read the message now
	c.must("queue cancel audit --message-id m", "1 message cancelled")

	c.must("queue declare red --tags red||pink --retries 2 --retry-delay 1s")
	c.must("queue describe red", "x-delayed-retry-min=1000", "x-retries=2")
	c.feed("publish --queue red --header TAGS=blue", "sky\n")
	c.feed("publish --queue red --header TAGS=pink", "rose\n")
	c.comes("red", "rose")
	c.fails("queue declare wrong --filter a=", base.ExitFailed, "at character 3")
	c.fails("queue declare wrong --retry-delay 1s", base.ExitUsage, "needs --retries")
}
