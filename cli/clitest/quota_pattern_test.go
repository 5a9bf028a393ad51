package clitest

import (
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
)

func TestQuotaForAPatternOfUsersIsRefused(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.fails("quota set producer_byte_rate=1MB --user shop-* --dry-run", base.ExitUsage, "for one user")
}
