package clitest

import (
	"strings"
	"testing"
)

func TestDryRunRefusesWhatTheDeletionWould(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, map[string]string{"delete.topic.enable": "false"})
	c := commands{t, address}
	c.must("topic create orders")
	c.must("vhost create shop")
	c.must("queue declare log --vhost shop -a x-queue-type=stream")
	c.must("queue declare jobs")
	c.must("exchange declare sales")
	c.feed("publish --queue jobs", "a\n")

	for _, line := range []string{"topic delete orders", "queue delete log --vhost shop", "vhost delete shop"} {
		code, stdout, stderr := c.run(line + " --dry-run")
		refused := code != 0 && strings.Contains(stderr, "delete.topic.enable")
		if !refused || strings.Contains(stdout, "would be deleted") {
			t.Errorf("the dry run of %s exits with %d and says\n%s%s\nwant the refusal", line, code, stdout, stderr)
		}
	}

	// A dry run that passes changes nothing.
	for range 2 {
		c.must("queue purge jobs --dry-run", "would be purged (1 message)")
		c.must("queue delete jobs --dry-run", "would be deleted (1 message")
		c.must("exchange delete sales --dry-run", "would be deleted")
	}
}

func TestTopicCannotDeclareAStreamWithAReservedName(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	c.fails(`topic create amq.log -c balsa.stream={"durable":true}`, 1, "cannot begin with amq.")
	c.must("topic create amq.plain")
}
