package clitest

import (
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
)

// Levels are changed on running brokers: of one logger, or of all that have none of their own.
func TestLogLevelCommands(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("log-level set warn", "1 root WARN")
	c.must("log-level list", "1 raft WARN", "1 root WARN")
	c.must("log-level set raft=debug --broker 1 --dry-run", "1 raft DEBUG")
	c.must("log-level list", "1 raft WARN")
	c.must("log-level set raft=debug group=error", "1 raft DEBUG 1 group ERROR")
	c.must("log-level list", "1 raft DEBUG", "1 group ERROR", "1 root WARN")
	c.must("log-level set raft=default", "1 raft default")
	c.must("log-level list", "1 raft WARN")
	c.fails("log-level set loud", base.ExitUsage, "is not a level")
	c.fails("log-level set root=default", base.ExitUsage, "is not a level")
	c.fails("log-level set nothing=info", base.ExitFailed, "nothing does not exist")
	c.fails("log-level list --broker 9", base.ExitUnreachable, "broker 9 does not answer")
}
