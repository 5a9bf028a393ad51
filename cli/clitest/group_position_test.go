package clitest

import "testing"

func TestGroupThatStartsAtTheEndSkipsNothingLater(t *testing.T) {
	t.Parallel()
	address := testBroker(t, nil)
	for _, name := range []string{"classic", "consumer"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := commands{t, address}
			c.must("topic create -p 2 " + name)
			c.feed("produce -p 0 "+name, "old")
			consume := "consume --from end " + name + " --group " + name + " --group-protocol " + name
			c.printsExactly(consume, "", "")
			c.feed("produce -p 1 "+name, "new")
			c.printsExactly(consume, "new\n", "regardless of --from")
			c.must("topic alter --partitions 3 --yes " + name)
			c.feed("produce -p 2 "+name, "added")
			c.printsExactly(consume, "added\n", "/2 has no committed offset")
			c.feed("produce -p 0 "+name, "deleted\nkept")
			c.must("topic trim --before 2 --yes -p 0 " + name)
			c.printsExactly(consume, "kept\n", "deleted before the group read them")
		})
	}
}

func TestLagAndResetIncludePartitionsWithoutACommit(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 3")
	c.produce("t", 1, 5)
	c.must("group reset-offsets g --topic t:0 --to-end --execute")
	c.must("group lag g", "t 1 - 5 -", "t 2 - 0 0", "total lag: unknown")
	c.must("group reset-offsets g --shift 1 --execute")
	saved := writeFile(t, c.must("group export-offsets g"))
	c.must("group reset-offsets g --all-topics --to-end --execute")
	c.must("group lag g", "t 1 5 5 0", "total lag: 0")
	c.notes("group reset-offsets g --to-file "+saved, "the source has no offset for t:1")
}
