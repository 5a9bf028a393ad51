package clitest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestTeamArrivesAndIsRestored(t *testing.T) {
	t.Parallel()
	c := withDirectory(t, t.TempDir())
	c.awaitStore()

	// A RabbitMQ arrives beside a queue of the same name.
	file := filepath.Join(t.TempDir(), "b.json")
	testkit.Must(t, os.WriteFile(file, []byte(`{"queues": [{"name": "mails", "vhost": "/", "durable": true}],
		"users": [{"name": "app", "password": "secret", "tags": "administrator"}]}`), 0o600))
	c.must("queue create mails")
	importing := "definitions import " + file
	renamed := importing + " --rename-vhost /=b --user-prefix b- --members-of b"
	c.must(importing+" --dry-run", "queues mails: it exists")
	c.fails(importing+" --rename-vhost typo=b", base.ExitUsage, "no virtual host")
	c.must(renamed+" --dry-run", "mails in vhost b", "@b@b-app", "nothing was changed")
	c.must(renamed, "1 queues", "1 users")

	// A cluster with topics follows it.
	old := commands{t, testBroker(t, nil)}
	old.must("topic create orders")
	old.produce("orders", 0, 5)
	into := " old --from " + old.addr + " --into-vhost b"
	c.must("mirror check"+into, "@b@orders", "can be copied")
	c.must("mirror create"+into+" --wait", "into vhost b")
	c.must("mirror verify old")
	c.must("mirror failover old --topics orders --yes")

	c.must("backup create --vhost b --wait", "(only vhost b) is complete: 1 topic, 1 queue")
	c.must("backup list", "only vhost b")
	c.fails("backup restore --vhost absent", base.ExitFailed, "no suitable backup")

	c.must("queue delete mails --vhost b --yes")
	c.must("backup restore --vhost b --dry-run", "would restore virtual host b", "streams: mails")
	c.must("backup restore --vhost b --wait", "restored virtual host b")
	c.must("queue list --vhost b", "mails")
}

func TestMirrorIntoATeamNamesItsGroupsAndKeepsItFromDeletion(t *testing.T) {
	t.Parallel()
	source, c := twoClusters(t)
	source.must("topic create orders -p 1")
	source.produce("orders", 0, 5)
	source.must("consume orders --group billing")
	c.must("vhost create a")
	c.must("mirror create old --wait --into-vhost a --from " + source.addr + quickRounds)
	c.must("mirror status old --wait --group billing --group @a@billing", "@a@billing ready")

	// A queue cannot take the name of a topic.
	file := writeFile(t, `{"queues": [{"name": "orders", "vhost": "/", "durable": true}]}`)
	c.must("definitions import "+file+" --rename-vhost /=a --dry-run", "vhosts a: it exists", "a topic has this name")

	// The mirror would fill the next team of that name.
	for _, flag := range []string{"--dry-run", "--yes"} {
		code, _, stderr := c.run("vhost delete a --everything " + flag)
		if code != base.ExitFailed || !strings.Contains(stderr, "the mirror old copies into") {
			t.Errorf("the deletion with %s exits with %d and prints %s, want a refusal", flag, code, stderr)
		}
	}
	c.must("mirror promote old --wait")
	c.must("mirror delete old --yes")
	c.must("vhost delete a --everything --yes")
}
