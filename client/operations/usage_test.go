package operations

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestUsageCSVHasNoFormulas(t *testing.T) {
	for name, want := range map[string]string{
		"shop-eu": "shop-eu", "=1+1": "'=1+1", " @x": `" '@x"`, "a;-2": "a;'-2", "\t+1": "\"\t'+1\"",
	} {
		var out strings.Builder
		report := api.Usage{FirstDay: "2027-01-01", LastDay: "2027-01-31", VHosts: []api.VHostUsage{
			{VHost: name, Period: api.UsageTotals{BytesIn: 5, StoredByteHours: 1e15}},
		}}
		testkit.Must(t, WriteUsageCSV(&out, report, false))

		_, row, _ := strings.Cut(out.String(), "\n")
		if want += ",2027-01-01,2027-01-31,5,0,0,0,1000000000000000,0,0,0\n"; row != want {
			t.Errorf("the row of %q is %q, want %q", name, row, want)
		}
	}
}
