package clitest

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
)

const declaredTopics = `topics:
  - name: orders
    partitions: 2
    replication_factor: 1
    config: &shared
      retention.ms: 30d
      cleanup.policy: [compact, delete]
      min.cleanable.dirty.ratio: 0.50
  - {name: 007, config: *shared}
---
topics: [{name: plain}]`

func TestTopicsFromAFile(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	apply := func(file, flags string, code int, says string) {
		t.Helper()
		got, stdout, stderr := c.runWith(file, "topic apply - "+flags)
		if got != code || !strings.Contains(stdout+stderr, says) {
			t.Errorf("%s\nexit code %d, want %d and %q\n%s%s", file, got, code, says, stdout, stderr)
		}
	}
	c.must("queue declare jobs --single-active")
	apply(c.must("topic export", "topics: []"), "", 0, "")
	apply(declaredTopics, "--dry-run", 0, "orders: would be created: 2 partitions")
	apply("\ufeff"+strings.ReplaceAll(declaredTopics, "\n", "\r\n"), "", 0, "007: created")
	apply(declaredTopics, "", 0, "orders: unchanged\n007: unchanged\nplain: unchanged\n")
	exported := c.must("topic export", `retention.ms: "2592000000"`)
	if factors := strings.Count(exported, "replication_factor"); factors != 1 {
		t.Errorf("the export has %d replication factors, want only the one that was declared:\n%s", factors, exported)
	}
	for _, file := range []string{exported, c.must("topic export -o json")} {
		c.must("topic delete orders 007 plain")
		apply(file, "", 0, "plain: created")
	}
	c.fails("topic export missing", base.ExitNotFound, "missing")

	// One bad entry prevents the valid changes before it.
	for _, bad := range []struct {
		entry, says string
		code        int
	}{
		{"name: new", "line 4: topic new is declared twice", base.ExitUsage},
		{"name: a.b}\n- {name: a_b", "collide", base.ExitUsage},
		{"partitions: 1", "needs a name", base.ExitUsage},
		{"name: x, replicas: 1", `unknown field "replicas"`, base.ExitUsage},
		{"name: x, partitions: 0", "whole number", base.ExitUsage},
		{"name: x, config: {retention.ms: }", "has no value", base.ExitUsage},
		{"name: x, config: &a {retention: *a}", "must be a value", base.ExitUsage},
		{"name: x, config: {retension.ms: null}", "retension.ms", base.ExitUsage},
		{"name: orders, partitions: 1", "cannot be reduced", base.ExitUsage},
		{"name: orders, replication_factor: 3", "partition reassign", base.ExitUsage},
		{"name: orders, config: {retention.ms: 1h}", "can delete records", base.ExitUsage},
		{"name: orders, config: {retention.ms: null}", "to 604800000 can delete records", base.ExitUsage},
		{"name: orders, config: {retention.bytes: 1GB}", "can delete records", base.ExitUsage},
		{"name: orders, config: {retention.ms: soon}", "soon", base.ExitFailed},
		{"name: x, replication_factor: 3", "nothing was changed", base.ExitFailed},
		{"name: x y", "nothing was changed", base.ExitFailed},
		{"name: jobs, partitions: 2", "nothing was changed", base.ExitFailed},
	} {
		apply("topics:\n- name: new\n- {name: plain, partitions: 5}\n- {"+bad.entry+"}", "", bad.code, bad.says)
	}
	apply("", "", base.ExitUsage, `no list "topics"`)
	apply("topics: [{name: plain, config: {cleanup.policy: compact}}]", "", base.ExitUsage, "can delete records")
	if got := c.must("topic export"); got != exported {
		t.Errorf("got\n%s\nwant\n%s", got, exported)
	}

	apply("topics: [{name: orders, partitions: 3, config: {retention.ms: 60d}}]", "", 0, "partitions from 2 to 3")
	apply("topics: [{name: orders, config: {retention.ms: null}}]", "--yes", 0, "from 5184000000 to its default")
	c.must("topic export", "name: plain", "partitions: 3 replication_factor: 1 config: cleanup.policy: compact,delete")
}
