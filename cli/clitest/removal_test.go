package clitest

import (
	"slices"
	"strings"
	"testing"

	urfave "github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestRemovalsAskAtATerminalAndSayHowMuchTheyRemoved(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("vhost create shop")
	c.must("queue declare cart --vhost shop")
	c.must("queue declare purged deleted %DLQ%mails")
	c.must("exchange declare events")
	c.must("exchange bind events purged")
	c.must("policy set short --pattern ^none max-length=1")
	c.must("user create alice --generate")
	c.must("topic create orders -p 2")
	c.produce("orders", 1, 4)
	c.must("group reset-offsets billing --topic orders --to-start --execute")
	for _, queue := range []string{"purged", "deleted", "%DLQ%mails", "cart --vhost shop"} {
		c.feed("publish --queue "+queue, "a\nb\nc\n")
	}
	for _, step := range []struct{ line, asks, says string }{
		{"queue purge purged", "queue purged would be purged (3 messages)", "purged: purged (3 messages)"},
		{"queue delete deleted", "queue deleted would be deleted (3 messages, 0 consumers)", "deleted: deleted (3 messages)"},
		{"exchange delete events", "exchange events would be deleted (1 binding)", "events: deleted (1 binding)"},
		{"vhost delete shop", "virtual host shop would be deleted (1 queue, 0 exchanges, 3 messages)", "shop: deleted (1 queue, 0 exchanges, 3 messages)"},
		{"policy delete short", "policy short would be deleted", "short: deleted"},
		{"user delete alice", "user alice would be deleted", "deleted"},
		{"group delete billing", "group billing would be deleted (2 offsets)", "billing: deleted (2 offsets)"},
		{"topic delete orders", "orders: would be deleted (4 records)", "orders: deleted (4 records)"},
		{"topic delete %DLQ%mails", "would be deleted, and with it queue %DLQ%mails (3 messages)", ": deleted, and with it queue %DLQ%mails (3 messages)"},
	} {
		c.must(step.line+" --dry-run", "would be")
		args := strings.Fields(step.line)
		if code, screen := c.atTerminal("n\n", args...); code != 0 || !strings.HasSuffix(screen, "Continue? [y/N] nothing was changed\n") {
			t.Errorf("%s, declined: exit code %d\n%s", step.line, code, screen)
		}
		// Neither the dry run nor the refusal has removed anything.
		code, screen := c.atTerminal("y\n", args...)
		question, result, _ := strings.Cut(screen, "[y/N]")
		if code != 0 || !strings.Contains(question, step.asks) || !strings.Contains(result, step.says) {
			t.Errorf("%s, confirmed: exit code %d\n%s", step.line, code, screen)
		}
	}

	// Scripts are not asked, and neither is a person who gives --yes.
	c.must("queue declare a b c")
	c.feed("publish --queue a", "m\n")
	c.fails("queue delete a --if-empty --dry-run", base.ExitFailed, "because it has 1 message")
	c.must("queue delete a -o json", `"name": "a", "status": "deleted", "messages": 1`)
	c.must("topic delete b", "b: deleted, and with it queue b (0 messages)")
	if code, screen := c.atTerminal("", "queue", "delete", "c", "--yes"); code != 0 || screen != "c: deleted (0 messages)\n" {
		t.Errorf("with --yes: exit code %d\n%s", code, screen)
	}
	c.must("queue declare log --argument x-queue-type=stream")
	c.feed("publish --queue log", "m\n")
	c.must("queue delete log --dry-run", "log: would be deleted (1 message)")
	if out := c.must("queue delete log", "log: deleted"); strings.Contains(out, "0 messages") {
		t.Errorf("a stream with a message: %s", out)
	}
	c.must("queue delete c --if-exists", "c: not there")
	c.fails("queue purge c", base.ExitNotFound, "there is no queue c")
}

func TestEveryCommandThatAsksHasADryRun(t *testing.T) {
	t.Parallel()
	var visit func(path string, commands []*urfave.Command)
	visit = func(path string, commands []*urfave.Command) {
		for _, c := range commands {
			has := func(name string) bool { return base.FindFlag(c.Flags, name) != nil }
			if slices.ContainsFunc([]string{"yes", "execute", "accept-data-loss", "validate-only"}, has) && !has("dry-run") {
				t.Errorf("%s %s has no --dry-run", path, c.Name)
			}
			visit(path+" "+c.Name, c.Subcommands)
		}
	}
	visit("balsa", testApp().Commands)

	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1 --dry-run", "valid")
	c.must("topic create orders -p 1", "created")
	c.must("topic alter orders -p 3 -c retention.ms=1234 --dry-run", "orders: would be altered")
	if out := c.must("topic describe orders", "1 partition"); strings.Contains(out, "1234") {
		t.Errorf("the dry run has changed the topic:\n%s", out)
	}
	c.must("cluster rebalance --dry-run -o json", `"moves"`)
	c.fails("partition recover --all --dry-run --accept-data-loss", base.ExitUsage, "cannot be combined")
}
