package clitest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The offsets of a group are exported, and another group gets them from the file or from the first one.
func TestCopyOffsets(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 2")
	c.produce("orders", 0, 5)
	c.produce("orders", 1, 3)
	c.must("consume orders --group billing --count 8")
	c.must("group reset-offsets billing --to-offset 2 --execute")
	out := c.must("group export-offsets billing")
	if out != "orders,0,2\norders,1,2\n" {
		t.Errorf("%q", out)
	}
	file := filepath.Join(t.TempDir(), "offsets")
	write := func(text string) {
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	write("\ufeff" + strings.ReplaceAll(out, "\n", "\r\n"))
	c.must("group reset-offsets a --to-file "+file, "orders 0 - 2 orders 1 - 2 Nothing was changed")
	c.must("group reset-offsets a --to-file "+file+" --topic orders:1 --execute", "orders 1 - 2")
	c.must("group reset-offsets b --to-group billing --execute", "orders 0 - 2 orders 1 - 2")
	write(c.must("group export-offsets a b -o json"))
	c.must("group reset-offsets a --from-file "+file, "TO orders 1 2 2 Nothing")
	c.fails("group reset-offsets c --to-file "+file, base.ExitUsage, "there are no offsets of group c, only of a, b")
	write("orders,0,1\norders,0,2\n")
	c.fails("group reset-offsets c --to-file "+file, base.ExitUsage, "line 2, column 1: orders:0 is already listed at line 1, column 1")
	write("orders,7,1\n")
	c.fails("group reset-offsets c --to-file "+file, base.ExitNotFound, "orders has no partition 7")
	c.fails("group reset-offsets c --to-file "+file+".not", base.ExitUsage, "no such file")
	c.fails("group reset-offsets c --to-group nobody", base.ExitNotFound, "group nobody")
	c.fails("group export-offsets nobody", base.ExitNotFound, "group nobody")
}
