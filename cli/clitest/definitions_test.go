package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/queue"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestDefinitionsImport(t *testing.T) {
	t.Parallel()
	address, _ := runBroker(t, nil)
	c := commands{t, address}
	importing := func(content string) string {
		file := filepath.Join(t.TempDir(), "definitions.json")
		testkit.Must(t, os.WriteFile(file, []byte(content), 0o600))
		return "definitions import " + file
	}
	t.Run("a wrong file is refused", func(*testing.T) {
		c.fails(importing(`{"error": "not_authorized", "reason": "Login failed"}`), base.ExitUsage, `its keys include ["error" "reason"]`)
		if code, _, stderr := c.run(importing(`{"queues": {"name": "q"}}`)); code != base.ExitFailed || !strings.Contains(stderr, "not a list") {
			t.Errorf("%d %s", code, stderr)
		}
	})
	t.Run("errors do not quote passwords", func(t *testing.T) {
		for file, want := range map[string]string{
			`{"password": "hunter2"}`:              `["password"]`,
			`{"users": [{"password": "hunter2"}]}`: "users[0]: ",
			`{"exchanges": [` + strings.Repeat(`{"type": "direct"},`, queue.ImportBatchEntries+1) + `{"password": "hunter2"}]}`: fmt.Sprintf("exchanges[%d]: ", queue.ImportBatchEntries+1),
		} {
			if code, out, stderr := c.run(importing(file)); code == 0 || !strings.Contains(stderr, want) || strings.Contains(out+stderr, "hunter2") {
				t.Errorf("want %s: %d %s%s", want, code, out, stderr)
			}
		}
	})
	t.Run("an unknown field fails only if it has entries", func(t *testing.T) {
		code, out, stderr := c.run(importing(`{"_comment": "x", "more": [], "rabbit_version": "4.2.0", "queues": [{"name": "a"}]}`))
		if code != 0 || !strings.Contains(out, "1 queues") || !strings.Contains(stderr, "skipped _comment") || strings.Contains(stderr, "rabbit_version") {
			t.Errorf("%d %s%s", code, out, stderr)
		}
		if code, _, stderr := c.run(importing(`{"qeues": [{"name": "a"}], "queues": []}`)); code != base.ExitFailed || !strings.Contains(stderr, "qeues") {
			t.Errorf("%d %s", code, stderr)
		}
	})
	t.Run("the count leaves out what failed", func(t *testing.T) {
		code, out, stderr := c.run(importing(`{"queues": [{"name": "a", "arguments": []}, {"name": "b", "durable": 7}, {"name": "c"}]}`))
		if code != base.ExitFailed || !strings.Contains(out, "2 queues") || !strings.Contains(stderr, "queues b: ") {
			t.Errorf("%d %s%s", code, out, stderr)
		}
	})
	t.Run("an existing user changes only with consent", func(*testing.T) {
		c.must("user create app --generate")
		line := importing(`{"users": [{"name": "app", "password": "another"}], "queues": [{"name": "of-app"}]}`)
		c.must(line+" --dry-run", "the existing user app", "nothing was changed")
		c.fails(line, base.ExitUsage, "use --yes")
		c.fails("queue describe of-app", base.ExitNotFound, "of-app")
		c.must(line+" --yes", "1 users")
	})
	t.Run("a refused queue loses its bindings", func(t *testing.T) {
		c.must("topic create payments")
		code, out, stderr := c.run(importing(`{"queues": [{"name": "payments"}, {"name": "mine"}], "bindings": [
			{"source": "amq.fanout", "destination": "mine"}, {"source": "amq.fanout", "destination": "payments"}]}`))
		if code != base.ExitFailed || !strings.Contains(out, "1 bindings") ||
			!strings.Contains(stderr, "the queue payments was not imported") {
			t.Errorf("the import has exited with %d and printed %s%s, want one refused binding", code, out, stderr)
		}
	})
	t.Run("the export of one virtual host goes there", func(*testing.T) {
		c.must(importing(`{"original_vhost_name": "billing", "rabbitmq_definition_format": "single_virtual_host", "queues": [{"name": "invoices"}]}`))
		c.must("queue list --vhost billing", "invoices")
	})
	t.Run("a large file is sent in pieces", func(t *testing.T) {
		var bindings []string
		for i := range 30 {
			bindings = append(bindings, fmt.Sprintf(
				`{"source": "amq.direct", "destination": "a", "routing_key": "%d", "arguments": {"a": "%s"}}`, i, strings.Repeat("<", 5000)))
		}
		bindings[7] = `{"source": "amq.direct", "destination": "huge", "routing_key": "` + strings.Repeat("x", 600_000) + `"}`
		code, out, stderr := c.run(importing(`{"bindings": [` + strings.Join(bindings, ",") + `]}`))
		if code != base.ExitFailed || !strings.Contains(out, "29 bindings") || !strings.Contains(stderr, "larger than the limit") {
			t.Errorf("%d %s%s", code, out, stderr)
		}
	})
	t.Run("the user commands manage an imported user", func(*testing.T) {
		file := importing(`{"users": [{"name": "shop", "password_hash": "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"}],
			"permissions": [{"user": "shop", "vhost": "/", "configure": "", "write": "^a$", "read": ""}],
			"global_parameters": [{"name": "cluster_tags", "value": []}]}`)
		c.must(file, "1 users, 1 permissions")
		c.must("user list", "shop PLAIN")
		c.must("user delete shop", "deleted")
		c.must(file, "1 users")
		c.fails("user password shop --generate --mechanism SCRAM-SHA-512", base.ExitUsage, "use --keep-old")
		c.must("user password shop --generate")
		c.must("user list", "shop SCRAM-SHA-256,SCRAM-SHA-512")
	})
}
