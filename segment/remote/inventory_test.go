package remote

import (
	"fmt"
	"strings"
	"testing"
)

func TestManyPartitionsAreListedTogether(t *testing.T) {
	for _, c := range []struct{ topics, partitions, objects, want int }{
		{1, 3, 1, 3}, {2, 200, 1, 2}, {200, 1, 1, 1}, {1, 64, 100, 64},
	} {
		names := map[string]bool{}
		for i := range c.topics * c.partitions * c.objects {
			names[fmt.Sprintf("c/topics/%d/%d/%d", i%c.topics, i/c.topics%c.partitions, i)] = true
		}
		if got := prefixesToList(names); len(got) != c.want || !strings.HasPrefix(got[0], "c/topics/") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
