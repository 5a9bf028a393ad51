package clitest

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestShareGroupCommands(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create jobs")
	c.produce("jobs", 0, 6)
	prints := func(flags, want string) {
		t.Helper()
		if got := strings.TrimSpace(c.must("consume jobs --format %o, --share-group " + flags)); got != want {
			t.Errorf("%s prints %q, want %q", flags, got, want)
		}
		c.awaits("group describe "+strings.Fields(flags)[0], "Empty") // the command does not wait long for its member to leave
	}
	prints("workers --count 2", "0,1,")
	c.must("group list --type share", "workers share share Empty")
	c.must("group lag workers", "jobs 0 2 6 4", "total lag: 4")
	c.must("group lag", "workers Empty 0 1 4 0")
	c.must("group describe workers", "share, Empty")
	c.must("group export-offsets workers", "jobs,0,2")
	prints("workers", "2,3,4,5,")
	prints("workers", "")
	prints("late --from end", "")

	c.must("group reset-offsets workers --shift -2 --execute", "jobs 0 6 4")
	c.must("group reset-offsets copy --share --to-group workers --execute", "jobs 0 - 4")
	prints("copy", "4,5,")
	c.fails("group delete-offsets workers --topic jobs:0", base.ExitUsage, "whole topics")
	c.must("group delete-offsets workers --topic jobs", "jobs:0: offset deleted")
	c.fails("group export-offsets workers", base.ExitNotFound, "no offsets")
	c.must("group delete copy --dry-run", "with 1 offset")
	c.must("group delete copy", "deleted")
	c.fails("group describe copy", base.ExitNotFound, "no group copy")

	c.must("consume jobs --group readers")
	c.fails("consume jobs --share-group readers", 1, "is a consumer group")
	c.fails("group reset-offsets readers --share --to-start", 1, "no share group")
	c.fails("consume jobs --share-group workers --key k", base.ExitUsage, "cannot be combined")
	c.fails("consume jobs --share-group workers --from 3", base.ExitUsage, "start, end or @TIME")
}

// A new share group on a queue has no offsets to set.
func TestShareGroupTakesFromAQueue(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("queue declare mails --max-priority 9")
	c.feed("publish --queue mails", "low\n")
	c.feed("publish --queue mails --priority 5", "high\n")
	c.fails("consume mails --share-group senders", 1, "balsa.queue")
	c.must("config set --group senders balsa.queue=mails")
	c.must("consume mails --share-group senders --count 1", "high")
	c.must("consume mails --share-group senders", "low")
	c.must("group lag senders", "total lag: 0")
}
