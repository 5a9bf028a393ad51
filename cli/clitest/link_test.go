package clitest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestLinkCommands(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	const ends = "src-uri=amqp:// src-queue=123 dest-uri=amqp:// "
	c.must("link set s "+ends+"dest-queue=b --dry-run", "s: would be set")
	c.must("link list -o json", "[]")
	c.must("link set s "+ends+"dest-queue=b", "s: created", "s shovel running queue 123 amqp:// queue b amqp://")
	c.must("link show", `shovel s: {"dest-queue":"b","dest-uri":"amqp://","src-queue":"123","src-uri":"amqp://"}`)
	c.must("link set both --kind upstream-set upstream=east max-hops=2 upstream=west", "both: created")
	c.must("link show", `upstream-set both: [{"max-hops":2,"upstream":"east"},{"upstream":"west"}]`)

	c.fails("link set s "+ends+"dest-exchange=typo", base.ExitUnhealthy, "not running: shovel s")
	c.must("link list", "no exchange 'typo'")
	c.fails("link list --check", base.ExitUnhealthy, "not running: shovel s")
	c.must("link pause s", "s: paused")
	c.must("link list --check", "s shovel paused")
	c.fails("link restart s", base.ExitFailed, "resume it")

	c.fails("link set s", base.ExitUsage, "either as KEY=VALUE arguments or with --file")
	c.fails("link set s amqp://a:b@old?x=1", base.ExitUsage, "argument 1 after the name is not KEY=VALUE")
	c.fails("link set s "+ends+"dest-qeueu=b", base.ExitFailed, `"dest-qeueu" is unknown`)
	c.fails("link pause s --kind upstream", base.ExitNotFound, "there is no upstream s")
	c.fails("link list --vhost nope", base.ExitNotFound, "there is no virtual host nope")
	c.must("link delete s", "s: deleted")
	c.must("link delete s --if-exists", "s: not there")
}

// The command sends a file in parts. The shovel must follow its queues, and the virtual host that they go to.
func TestImportOfOneVHostTakesItsShovelAlong(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	file := filepath.Join(t.TempDir(), "app.json")
	testkit.Must(t, os.WriteFile(file, []byte(`{"original_vhost_name": "app",
		"parameters": [{"component": "shovel", "name": "s", "value":
			{"src-uri": "amqp:///app", "src-queue": "a", "dest-uri": "amqp:///app", "dest-queue": "b"}}],
		"queues": [{"name": "b", "durable": true, "arguments": {"x-queue-type": "quorum"}}]}`), 0o600))

	c.must("vhost create app copy")
	c.must("definitions import "+file+" --vhost copy", "1 queues", "1 parameters")
	c.must("link show --vhost copy", `"dest-uri":"amqp:///copy"`)
	c.must("queue list --vhost copy", "b quorum")
}
