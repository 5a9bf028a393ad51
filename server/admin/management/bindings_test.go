package management

import (
	"bufio"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// A broker whose memory is full of bindings has little room for garbage, which can pass for live memory.
func TestListOfBindingsCopiesTheirArgumentsOnce(t *testing.T) {
	const rows, size = 1000, 16 << 10
	arguments := fieldtable.Append(nil, fieldtable.Table{"x-filter-sql": strings.Repeat("a", size-100)})
	row := bindingRow{&meta.QueueName{Name: "x"}, "q", &meta.Binding{Key: "k", Arguments: string(arguments)}}
	list := largeList[bindingRow]{columns: bindingColumns()}
	for range rows {
		list.rows = append(list.rows, row)
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	testkit.Must(t, list.write(bufio.NewWriter(io.Discard), ""))
	runtime.ReadMemStats(&after)
	if copies := float64(after.TotalAlloc-before.TotalAlloc) / (rows * size); copies > 1.5 {
		t.Errorf("the list has allocated %.1f times the size of the arguments, want one copy", copies)
	}
}
